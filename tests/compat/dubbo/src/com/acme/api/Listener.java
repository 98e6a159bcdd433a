package com.acme.api;

public interface Listener {
    String called(String address);
}
