import java.io.File;
import java.net.InetSocketAddress;
import java.util.Map;
import org.apache.fluss.config.ConfigOptions;
import org.apache.fluss.config.Configuration;
import org.apache.fluss.server.coordinator.CoordinatorServer;
import org.apache.fluss.server.tablet.TabletServer;
import org.apache.fluss.shaded.zookeeper3.org.apache.zookeeper.server.ServerCnxnFactory;
import org.apache.fluss.shaded.zookeeper3.org.apache.zookeeper.server.ZooKeeperServer;

/**
 * Runs ZooKeeper, a coordinator and a tablet server with default settings in one JVM, until it is killed.
 * Arguments: the directory of the data, that of ZooKeeper, the three addresses, and whether to sync each append.
 */
public class FlussServer {
    public static void main(String[] args) throws Exception {
        String data = args[0], zookeeper = args[2];
        File zookeeperDir = new File(args[1]);
        System.setProperty("zookeeper.admin.enableServer", "false");
        String[] hostPort = zookeeper.split(":");
        ServerCnxnFactory.createFactory(new InetSocketAddress(hostPort[0], Integer.parseInt(hostPort[1])), 100)
                .startup(new ZooKeeperServer(zookeeperDir, zookeeperDir, 3000));
        new CoordinatorServer(settings(data, zookeeper, args[3])).start();
        Configuration tablets = settings(data, zookeeper, args[4]);
        if (Boolean.parseBoolean(args[5])) {
            tablets.set(ConfigOptions.LOG_FLUSH_INTERVAL_MESSAGES, 1L);
        }
        new TabletServer(tablets).start();
        System.out.println("ready");
        Thread.currentThread().join();
    }

    static Configuration settings(String data, String zookeeper, String address) {
        return Configuration.fromMap(Map.of(
                "zookeeper.address", zookeeper,
                "bind.listeners", "FLUSS://" + address,
                "tablet-server.id", "0",
                "data.dir", data + "/local",
                "remote.data.dir", data + "/remote"));
    }
}
