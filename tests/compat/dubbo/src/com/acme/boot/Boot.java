package com.acme.boot;

import com.acme.Provider;
import com.acme.api.Orders;
import com.acme.api.Wide;
import org.apache.dubbo.config.annotation.DubboService;
import org.apache.dubbo.config.spring.context.annotation.EnableDubbo;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;

/** The services for the Spring Boot starter. */
@EnableAutoConfiguration
@EnableDubbo
public class Boot {
    @DubboService(interfaceClass = Orders.class, group = "${shop.group}", token = "true", callbacks = 100,
            parameters = {"listen.0.callback", "true"})
    public static class OrdersBean extends Provider {}

    @DubboService(interfaceClass = Wide.class, group = "${shop.group}", tag = "gray")
    public static class WideBean extends Provider {}
}
