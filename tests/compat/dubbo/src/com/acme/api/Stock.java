package com.acme.api;

public interface Stock {
    String address();
}
