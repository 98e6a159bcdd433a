import jakarta.servlet.Filter;
import jakarta.servlet.http.HttpServletRequest;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.actuate.health.Health;
import org.springframework.boot.actuate.health.HealthIndicator;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.cloud.client.serviceregistry.Registration;
import org.springframework.context.annotation.Bean;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;

/** A provider with the defaults of the starters web and actuator. It answers with its address, and has a dependency that can fail. */
@EnableAutoConfiguration
@RestController
public class SpringWebNode {
    private static final AtomicBoolean isMailUp = new AtomicBoolean(true);
    private static final AtomicInteger probes = new AtomicInteger();
    private final Registration registration;

    SpringWebNode(Registration registration) {
        this.registration = registration;
    }

    public static void main(String[] arguments) {
        SpringApplication.run(SpringWebNode.class, arguments);
    }

    @Bean
    static HealthIndicator mail() {
        return () -> (isMailUp.get() ? Health.up() : Health.down()).build();
    }

    @Bean
    static Filter probeCounter() {
        return (request, response, chain) -> {
            if (String.valueOf(((HttpServletRequest) request).getHeader("User-Agent")).startsWith("kube-probe")) {
                probes.incrementAndGet();
            }
            chain.doFilter(request, response);
        };
    }

    @GetMapping(value = "/", produces = "text/plain")
    String address() {
        return System.getenv("SPRING_CLOUD_ZOOKEEPER_DISCOVERY_INSTANCEHOST");
    }

    @GetMapping(value = "/registration", produces = "text/plain")
    String registration() {
        return registration.getHost() + ":" + registration.getPort();
    }

    @GetMapping("/probes")
    int probes() {
        return probes.get();
    }

    @PostMapping("/fail-mail")
    void failMail() {
        isMailUp.set(false);
    }
}
