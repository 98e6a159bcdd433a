package com.acme;

import com.acme.api.Orders;
import com.acme.api.Stock;
import com.acme.api.Wide;
import com.acme.boot.Boot;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.dubbo.config.ServiceConfig;
import org.apache.dubbo.config.bootstrap.DubboBootstrap;
import org.springframework.boot.SpringApplication;
import org.springframework.context.support.ClassPathXmlApplicationContext;

/**
 * Shop STYLE [GROUP/INTERFACE]...: provides services in the group of the property shop.group, and calls the given ones.
 *
 * <p>The styles "properties", "boot" and "xml" configure the same services: Orders with a token and a callback, and Wide
 * with a tag. "stock" provides only Stock. Once it has started, it listens 10,000 below its Dubbo port.
 */
public class Shop {
    public static void main(String[] arguments) throws Exception {
        switch (arguments[0]) {
            case "boot" -> SpringApplication.run(Boot.class);
            case "xml" -> new ClassPathXmlApplicationContext("shop.xml").start();
            case "stock" -> DubboBootstrap.getInstance().service(service(Stock.class)).start();
            case "properties" -> {
                ServiceConfig<Object> orders = service(Orders.class);
                orders.setToken(true);
                orders.setCallbacks(100);
                orders.setParameters(new HashMap<>(Map.of("listen.0.callback", "true")));
                ServiceConfig<Object> wide = service(Wide.class);
                wide.setTag("gray");
                DubboBootstrap.getInstance().service(orders).service(wide).start();
            }
            default -> throw new IllegalArgumentException(arguments[0]);
        }
        for (String key : List.of(arguments).subList(1, arguments.length)) {
            new Caller(key).start();
        }
        int port = Integer.getInteger("dubbo.protocol.port", 20880) - 10_000;
        try (ServerSocket ready = new ServerSocket(port, 50, InetAddress.getByName(System.getenv("DUBBO_IP_TO_BIND")))) {
            System.out.println("started");
            while (true) {
                ready.accept().close();
            }
        }
    }

    private static ServiceConfig<Object> service(Class<?> type) {
        ServiceConfig<Object> service = new ServiceConfig<>();
        service.setInterface(type);
        service.setId(type.getSimpleName());
        service.setGroup(System.getProperty("shop.group"));
        service.setRef(new Provider());
        return service;
    }
}
