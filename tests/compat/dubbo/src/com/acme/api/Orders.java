package com.acme.api;

public interface Orders {
    /** Returns what the listener returns for the provider's address. */
    String listen(Listener listener);
}
