import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;

/** Begins a call each second, even while others hang. Prints "call NAME BEGIN_MS ANSWER" or "call NAME BEGIN_MS failed REASON". */
class TimedCalls {
    static void start(String name, Callable<Object> call) {
        ExecutorService threads = Executors.newCachedThreadPool();
        Runnable one = () -> System.out.println("call " + name + " " + System.currentTimeMillis() + " " + result(call));
        Executors.newSingleThreadScheduledExecutor().scheduleWithFixedDelay(() -> threads.execute(one), 0, 1, TimeUnit.SECONDS);
    }

    private static Object result(Callable<Object> call) {
        try {
            return call.call();
        } catch (Exception e) {
            return "failed " + String.valueOf(e.getCause() == null ? e : e.getCause()).replace('\n', ' ');
        }
    }
}
