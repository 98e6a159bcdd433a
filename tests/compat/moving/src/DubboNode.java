import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.net.ServerSocket;
import java.util.List;
import org.apache.dubbo.config.ReferenceConfig;
import org.apache.dubbo.config.RegistryConfig;
import org.apache.dubbo.config.ServiceConfig;
import org.apache.dubbo.config.bootstrap.DubboBootstrap;

/**
 * Provides the interfaces in the variable PROVIDES, and calls each INTERFACE[=APPLICATION] in CALLS. A provider answers
 * with its address, and listens on port 8080 once it has started.
 */
public class DubboNode {
    public static void main(String[] arguments) throws Exception {
        DubboBootstrap dubbo = DubboBootstrap.getInstance();
        // Without Spring, Dubbo 2.7 reads the properties of a named registry only if it knows the ID.
        for (String id : words("REGISTRIES")) {
            RegistryConfig registry = new RegistryConfig(System.getProperty("dubbo.registries." + id + ".address"));
            registry.setId(id);
            registry.setUseAsConfigCenter(false);
            registry.setUseAsMetadataCenter(false);
            dubbo.registry(registry);
        }
        String address = System.getenv("DUBBO_IP_TO_REGISTRY");
        for (String name : words("PROVIDES")) {
            Class<?> type = Class.forName(name);
            ServiceConfig<Object> service = new ServiceConfig<>();
            service.setInterface(type);
            service.setId(name);
            service.setWarmup(1);
            service.setRef(Proxy.newProxyInstance(type.getClassLoader(), new Class<?>[] {type},
                    (proxy, method, values) -> method.getDeclaringClass() == type ? address : method.invoke(name, values)));
            dubbo.service(service);
        }
        dubbo.start();
        System.out.println("started " + System.currentTimeMillis());
        for (String key : words("CALLS")) {
            call(key.split("="));
        }
        if (!words("PROVIDES").isEmpty()) {
            // The backlog holds all probes of a JVM that hangs.
            try (ServerSocket ready = new ServerSocket(8080, 1000)) {
                while (true) {
                    ready.accept().close();
                }
            }
        }
    }

    private static void call(String[] key) throws ReflectiveOperationException {
        ReferenceConfig<Object> reference = new ReferenceConfig<>();
        reference.setInterface(key[0]);
        reference.setProvidedBy(key.length > 1 ? key[1] : null);
        reference.setCheck(false);
        reference.setRetries(0);
        reference.setTimeout(20_000);
        reference.setLoadbalance("roundrobin");
        Method get = Class.forName(key[0]).getMethod("get", String.class);
        reference.get();
        TimedCalls.start(key[0], () -> get.invoke(reference.get(), "order"));
    }

    private static List<String> words(String variable) {
        String text = System.getenv().getOrDefault(variable, "");
        return text.isEmpty() ? List.of() : List.of(text.split(" "));
    }
}
