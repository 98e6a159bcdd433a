package com.acme;

import com.acme.api.Listener;
import com.acme.api.Orders;
import com.acme.api.Stock;
import com.acme.api.Wide;
import java.lang.reflect.Field;
import java.util.StringJoiner;
import java.util.TreeMap;
import org.apache.dubbo.common.URL;
import org.apache.dubbo.config.ReferenceConfig;
import org.apache.dubbo.rpc.Invoker;
import org.apache.dubbo.rpc.RpcContext;
import org.apache.dubbo.rpc.cluster.ClusterInvoker;

/**
 * Calls GROUP/INTERFACE once a second without retries, and prints "call KEY ANSWER" or "call KEY failed REASON".
 * Prints "list KEY URL..." whenever the providers that Dubbo knows have changed.
 */
class Caller extends Thread {
    public static class Echo implements Listener {
        @Override
        public String called(String address) {
            return address;
        }
    }

    private final ReferenceConfig<Object> reference = new ReferenceConfig<>();
    private final Listener listener = new Echo();
    private final String key;
    private final Object proxy;

    Caller(String key) {
        this.key = key;
        reference.setGroup(key.split("/")[0]);
        reference.setInterface(key.split("/")[1]);
        reference.setCheck(false);
        reference.setRetries(0);
        reference.setTimeout(60_000);
        proxy = reference.get();
    }

    @Override
    public void run() {
        String listed = null;
        try {
            while (true) {
                System.out.println("call " + key + " " + call());
                String providers = providers();
                if (!providers.equals(listed)) {
                    System.out.println("list " + key + " " + providers);
                    listed = providers;
                }
                sleep(1000);
            }
        } catch (InterruptedException | ReflectiveOperationException e) {
            throw new IllegalStateException(e);
        }
    }

    private String call() {
        try {
            if (proxy instanceof Wide wide) {
                RpcContext.getContext().setAttachment("dubbo.tag", "gray");
                RpcContext.getContext().setAttachment("dubbo.force.tag", "true");
                return wide.address();
            }
            return proxy instanceof Orders orders ? orders.listen(listener) : ((Stock) proxy).address();
        } catch (RuntimeException e) {
            return "failed " + e.toString().replaceAll("\\s+", " ").replaceAll("methods=[^&]*", "");
        }
    }

    private String providers() throws ReflectiveOperationException {
        Field field = ReferenceConfig.class.getDeclaredField("invoker");
        field.setAccessible(true);
        var invokers = ((ClusterInvoker<?>) field.get(reference)).getDirectory().getAllInvokers();
        if (invokers == null) {
            return "";
        }
        StringJoiner all = new StringJoiner(" ");
        for (Invoker<?> invoker : invokers) {
            URL url = invoker.getUrl();
            StringJoiner query = new StringJoiner("&");
            new TreeMap<>(url.getServiceParameters(key + ":dubbo")).forEach((name, value) -> query.add(name + "=" + value));
            all.add(url.getAddress() + "?" + query.toString().replace(' ', '+'));
        }
        return all.toString();
    }
}
