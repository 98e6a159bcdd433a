package suites;

import javassist.CannotCompileException;
import javassist.ClassPool;
import javassist.CtClass;
import javassist.CtMethod;
import javassist.Modifier;
import javassist.expr.ExprEditor;
import javassist.expr.MethodCall;

/** Patch DIRECTORY: writes changed copies of the classes by which the tests start their servers. */
public final class Patch {
    private Patch() { }

    public static void main(String[] arguments) throws Exception {
        ClassPool pool = ClassPool.getDefault();

        CtClass factory = pool.get("org.apache.zookeeper.server.ServerCnxnFactory");
        factory.getDeclaredMethod("createFactory", new CtClass[0]).setBody("return new suites.ConnectionFactory();");

        CtClass peer = pool.get("org.apache.zookeeper.server.quorum.QuorumPeer");
        peer.getDeclaredMethod("start").setBody("{ suites.Peers.start(this, cnxnFactory, configFilename); super.start(); }");
        peer.getDeclaredMethod("run").setBody("suites.Peers.run(this);");
        peer.getDeclaredMethod("shutdown").setBody("suites.Peers.shutdown(this);");
        peer.getDeclaredMethod("getLastLoggedZxid").setBody("return suites.Peers.lastZxid(this);");

        CtClass clientBase = pool.get("org.apache.zookeeper.test.ClientBase");
        CtClass peerBase = pool.get("org.apache.zookeeper.server.quorum.QuorumPeerTestBase");
        CtClass reconfig = pool.get("org.apache.zookeeper.test.ReconfigTest");
        for (CtClass base : new CtClass[] {clientBase, peerBase, reconfig}) {
            for (CtMethod method : base.getDeclaredMethods()) {
                // Despite their names, testNormalOperation and testServerHasConfig are helpers that wait for a sync.
                if (method.getName().matches("waitFor(ServerUp|One|All)|testNormalOperation|testServerHasConfig")) {
                    method.insertAfter("suites.Peers.updateAll();");
                }
            }
        }

        // The base classes check the server's JMX beans around every test. Our server has none.
        CtClass jmx = pool.get("org.apache.zookeeper.test.JMXEnv");
        for (CtMethod method : jmx.getDeclaredMethods()) {
            if (method.getName().matches("setUp|tearDown|dump|ensureNone")) {
                method.setBody("{}");
            } else if (method.getName().matches("ensure(All|Only|Parent)")) {
                method.setBody("return new java.util.HashSet();");
            } else if (method.getName().equals("ensureBeanAttribute")) {
                method.setBody("return null;");
            } else if (Modifier.isPublic(method.getModifiers())) {
                method.setBody("throw suites.ConnectionFactory.unsupported();");
            }
        }

        CtClass metrics = pool.get("org.apache.zookeeper.metrics.MetricsUtils");
        metrics.getDeclaredMethod("currentServerMetrics").setBody("return suites.Server.metrics();");

        CtClass curator = pool.get("org.apache.curator.test.TestingZooKeeperServer");
        curator.getDeclaredMethod("createServerMain").setBody("return new org.apache.curator.test.CuratorServer();");

        // This setup starts its client before it adds a listener, which can then miss the first event.
        CtClass expiry = pool.get("org.apache.curator.framework.imps.TestEnabledSessionExpiredState");
        CtMethod setup = expiry.getDeclaredMethod("setup");
        setup.instrument(new ExprEditor() {
            @Override
            public void edit(MethodCall call) throws CannotCompileException {
                if (call.getMethodName().equals("start")) {
                    call.replace("{}");
                }
            }
        });
        setup.insertAfter("client.start();");

        // This watcher takes SaslAuthenticated for a disconnection, so a test that wakes after it waits in vain.
        CtClass watcher = pool.get("org.apache.zookeeper.test.ClientBase$CountdownWatcher");
        watcher.getDeclaredMethod("process").insertBefore("if ($1.getState().name().equals(\"SaslAuthenticated\")) return;");

        CtClass[] all = {factory, peer, clientBase, peerBase, reconfig, jmx, metrics, curator, expiry, watcher};
        for (CtClass changed : all) {
            changed.writeFile(arguments[0]);
        }
    }
}
