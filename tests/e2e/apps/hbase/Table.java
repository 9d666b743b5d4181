// An HBase client for the end-to-end tests that creates a table, writes rows and reads them back.
// Exceptions propagate; the test decides what to retry.

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.hbase.HBaseConfiguration;
import org.apache.hadoop.hbase.TableName;
import org.apache.hadoop.hbase.client.Admin;
import org.apache.hadoop.hbase.client.ColumnFamilyDescriptorBuilder;
import org.apache.hadoop.hbase.client.Connection;
import org.apache.hadoop.hbase.client.ConnectionFactory;
import org.apache.hadoop.hbase.client.Get;
import org.apache.hadoop.hbase.client.Put;
import org.apache.hadoop.hbase.client.Result;
import org.apache.hadoop.hbase.client.TableDescriptorBuilder;
import org.apache.hadoop.hbase.util.Bytes;
import org.apache.hadoop.hbase.zookeeper.ZKWatcher;

public final class Table {
  private static final byte[] FAMILY = Bytes.toBytes("f");
  private static final byte[] COLUMN = Bytes.toBytes("value");
  private static final int WRITE_PAUSE_MS = 50;

  private Table() {}

  /** create NAME | put NAME FROM TO | get NAME FROM TO | write NAME MARKER | acl ZNODE. */
  public static void main(String[] words) throws Exception {
    if (words[0].equals("acl")) {
      try (ZKWatcher watcher = new ZKWatcher(HBaseConfiguration.create(), "acl", null)) {
        System.out.println(watcher.getRecoverableZooKeeper().getAcl(words[1], null));
      }
      return;
    }
    TableName name = TableName.valueOf(words[1]);
    Configuration configuration = HBaseConfiguration.create();
    // A client that knows its regions would close its session after a minute, at any point of a test.
    configuration.setInt("zookeeper.keep-alive.time", Integer.MAX_VALUE);
    try (Connection connection = ConnectionFactory.createConnection(configuration)) {
      switch (words[0]) {
        case "create" -> create(connection, name);
        case "put" -> put(connection, name, Integer.parseInt(words[2]), Integer.parseInt(words[3]));
        case "get" -> get(connection, name, Integer.parseInt(words[2]), Integer.parseInt(words[3]));
        case "write" -> write(connection, name, Path.of(words[2]));
        default -> throw new IllegalArgumentException(words[0]);
      }
    }
    System.out.println("done");
  }

  private static void create(Connection connection, TableName name) throws Exception {
    try (Admin admin = connection.getAdmin()) {
      if (!admin.tableExists(name)) {
        admin.createTable(
            TableDescriptorBuilder.newBuilder(name)
                .setColumnFamily(ColumnFamilyDescriptorBuilder.of(FAMILY))
                .build());
      }
    }
  }

  private static void put(Connection connection, TableName name, int from, int to) throws Exception {
    List<Put> puts = new ArrayList<>();
    for (int number = from; number < to; number++) {
      puts.add(new Put(row(number)).addColumn(FAMILY, COLUMN, value(number)));
    }
    try (org.apache.hadoop.hbase.client.Table table = connection.getTable(name)) {
      table.put(puts);
    }
  }

  /** Writes a row, creates the marker, and writes more rows until it is deleted. Then verifies them all. */
  private static void write(Connection connection, TableName name, Path marker) throws Exception {
    put(connection, name, 0, 1);
    Files.createFile(marker);
    int rows = 1;
    while (Files.exists(marker)) {
      put(connection, name, rows, rows + 1);
      rows++;
      Thread.sleep(WRITE_PAUSE_MS);
    }
    get(connection, name, 0, rows);
  }

  private static void get(Connection connection, TableName name, int from, int to) throws Exception {
    try (org.apache.hadoop.hbase.client.Table table = connection.getTable(name)) {
      for (int number = from; number < to; number++) {
        Result found = table.get(new Get(row(number)));
        if (!Bytes.equals(found.getValue(FAMILY, COLUMN), value(number))) {
          throw new IllegalStateException("row " + number + " is missing or wrong");
        }
      }
    }
  }

  private static byte[] row(int number) {
    return Bytes.toBytes(String.format("row-%06d", number));
  }

  private static byte[] value(int number) {
    return Bytes.toBytes("value-" + number);
  }
}
