package com.acme;

import com.acme.api.Listener;
import com.acme.api.Orders;
import com.acme.api.Stock;
import com.acme.api.Wide;

/** Answers each call with the address that it registers. */
public class Provider implements Orders, Stock, Wide {
    @Override
    public String listen(Listener listener) {
        return listener.called(address());
    }

    @Override
    public String address() {
        return System.getenv("DUBBO_IP_TO_REGISTRY");
    }
}
