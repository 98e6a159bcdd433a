import org.apache.dubbo.config.ServiceConfig;
import org.apache.dubbo.config.bootstrap.DubboBootstrap;

/**
 * Bootstrap.java provide=KEY: the provider of consumers/java/dubbo/src/Application.java, started by DubboBootstrap. Only
 * then does Dubbo 2.7 register an instance. It runs from source, since Dubbo 2.6 lacks these classes.
 */
public class Bootstrap {
    public static void main(String[] arguments) throws Exception {
        String[] words = arguments[0].split("[=:]");
        ServiceConfig<Object> service = new ServiceConfig<>();
        service.setInterface(words[1]);
        service.setVersion(words[2]);
        service.setRef(new Application.Orders());
        DubboBootstrap.getInstance().service(service).start();
        try (var ready = new java.net.ServerSocket(8080)) {
            while (true) {
                ready.accept().close();
            }
        }
    }
}
