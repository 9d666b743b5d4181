// A Curator client with default settings for the end-to-end tests.

import java.util.Map;
import java.util.stream.Collectors;
import javax.security.auth.login.AppConfigurationEntry;
import javax.security.auth.login.Configuration;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.retry.RetryOneTime;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.ZooKeeper;

public final class Client {
  private static final int SESSION_TIMEOUT_MS = 30_000;

  private Client() {}

  /** write SERVERS | login SERVERS [USER PASSWORD]. */
  public static void main(String[] words) throws Exception {
    if (words.length == 4) {
      usePassword(words[2], words[3]);
    }
    switch (words[0]) {
      case "write" -> write(words[1]);
      case "login" -> System.out.println(login(words[1]));
      default -> throw new IllegalArgumentException(words[0]);
    }
    Runtime.getRuntime().halt(0);
  }

  /** Writes forever, and prints the session ID and the current connection string after each write. */
  private static void write(String servers) throws Exception {
    CuratorFramework curator = CuratorFrameworkFactory.newClient(servers, new RetryOneTime(100));
    curator.start();
    for (int writes = 1; ; writes++) {
      try {
        curator.create().orSetData().forPath("/curator", new byte[0]);
        var client = curator.getZookeeperClient();
        System.out.printf(
            "wrote %d %x %s%n",
            writes, client.getZooKeeper().getSessionId(), client.getCurrentConnectionString());
      } catch (KeeperException error) {
        System.out.println("failed " + error.code());
      }
      Thread.sleep(500);
    }
  }

  /** Returns the client's SASL identity, or the error of its first request. */
  private static String login(String servers) throws Exception {
    ZooKeeper client = new ZooKeeper(servers, SESSION_TIMEOUT_MS, _ -> {});
    try {
      client.exists("/", false);
      return client.whoAmI().stream()
          .filter(identity -> identity.getAuthScheme().equals("sasl"))
          .map(identity -> identity.getUser())
          .collect(Collectors.joining(","));
    } catch (KeeperException error) {
      return error.code().name();
    }
  }

  private static void usePassword(String user, String password) {
    System.setProperty("zookeeper.fips-mode", "false");
    var entry =
        new AppConfigurationEntry(
            "org.apache.zookeeper.server.auth.DigestLoginModule",
            AppConfigurationEntry.LoginModuleControlFlag.REQUIRED,
            Map.of("username", user, "password", password));
    Configuration.setConfiguration(
        new Configuration() {
          @Override
          public AppConfigurationEntry[] getAppConfigurationEntry(String name) {
            return new AppConfigurationEntry[] {entry};
          }
        });
  }
}
