import com.twitter.finagle.serverset2.Zk2Resolver;
import scala.runtime.BoxedUnit;

/** Addresses HOST:PORT SET...: prints each list of addresses that Finagle resolves for these ServerSets. */
public class Addresses {
    public static void main(String[] arguments) throws InterruptedException {
        Zk2Resolver resolver = new Zk2Resolver();
        for (int index = 1; index < arguments.length; index++) {
            String set = arguments[index];
            resolver.bind(arguments[0] + "!" + set).changes().respond(addresses -> {
                System.out.println(set + " " + addresses);
                return BoxedUnit.UNIT;
            });
        }
        Thread.currentThread().join();
    }
}
