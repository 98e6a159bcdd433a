import com.sun.net.httpserver.HttpServer;
import com.sun.net.httpserver.HttpsConfigurator;
import com.sun.net.httpserver.HttpsServer;
import java.io.InputStream;
import java.net.InetSocketAddress;
import java.net.URLConnection;
import javax.net.ssl.SSLContext;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.cloud.loadbalancer.support.LoadBalancerClientFactory;
import org.springframework.cloud.zookeeper.serviceregistry.ZookeeperAutoServiceRegistration;
import org.springframework.context.ConfigurableApplicationContext;
import reactor.core.publisher.Mono;

/**
 * Calls the applications in the variable CALLS through Spring Cloud LoadBalancer, with its default cache. With PROVIDES,
 * it answers with its address on port 8080, and on its secure port if it has one.
 */
@EnableAutoConfiguration
public class SpringNode {
    public static void main(String[] arguments) throws Exception {
        ConfigurableApplicationContext context = new SpringApplicationBuilder(SpringNode.class).web(WebApplicationType.NONE).run();
        if (System.getenv("PROVIDES") != null) {
            byte[] address = System.getenv("SPRING_CLOUD_ZOOKEEPER_DISCOVERY_INSTANCEHOST").getBytes();
            serve(HttpServer.create(new InetSocketAddress(8080), 0), address);
            Integer securePort = Integer.getInteger("spring.cloud.zookeeper.discovery.instance-ssl-port");
            if (securePort != null) {
                HttpsServer secure = HttpsServer.create(new InetSocketAddress(securePort), 0);
                secure.setHttpsConfigurator(new HttpsConfigurator(SSLContext.getDefault()));
                serve(secure, address);
            }
            // Spring's own web server would do this once it listens.
            context.getBeanProvider(ZookeeperAutoServiceRegistration.class).ifAvailable(ZookeeperAutoServiceRegistration::start);
        }
        System.out.println("started " + System.currentTimeMillis());
        String calls = System.getenv().getOrDefault("CALLS", "");
        for (String name : calls.isEmpty() ? new String[0] : calls.split(" ")) {
            var balancer = context.getBean(LoadBalancerClientFactory.class).getInstance(name);
            TimedCalls.start(name, () -> {
                URLConnection connection = Mono.from(balancer.choose()).block().getServer().getUri().toURL().openConnection();
                connection.setConnectTimeout(20_000);
                connection.setReadTimeout(20_000);
                try (InputStream answer = connection.getInputStream()) {
                    return new String(answer.readAllBytes());
                }
            });
        }
    }

    private static void serve(HttpServer server, byte[] answer) {
        server.createContext(System.getProperty("server.servlet.context-path", "/"), exchange -> {
            exchange.sendResponseHeaders(200, answer.length);
            exchange.getResponseBody().write(answer);
            exchange.close();
        });
        server.start();
    }
}
