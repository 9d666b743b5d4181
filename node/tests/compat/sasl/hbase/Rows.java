package raftkeeper.compat;

import java.util.List;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.hbase.HBaseConfiguration;
import org.apache.hadoop.hbase.LocalHBaseCluster;
import org.apache.hadoop.hbase.TableName;
import org.apache.hadoop.hbase.client.Admin;
import org.apache.hadoop.hbase.client.ColumnFamilyDescriptorBuilder;
import org.apache.hadoop.hbase.client.Connection;
import org.apache.hadoop.hbase.client.ConnectionFactory;
import org.apache.hadoop.hbase.client.Put;
import org.apache.hadoop.hbase.client.Result;
import org.apache.hadoop.hbase.client.ResultScanner;
import org.apache.hadoop.hbase.client.Scan;
import org.apache.hadoop.hbase.client.Table;
import org.apache.hadoop.hbase.client.TableDescriptorBuilder;
import org.apache.hadoop.hbase.util.Bytes;
import org.apache.hadoop.hbase.zookeeper.RecoverableZooKeeper;
import org.apache.hadoop.security.UserGroupInformation;

/**
 * Runs a Kerberized HBase master, region server and client. Arguments: quorum, directory, principal, keytab.
 * It writes rows until it reads a line of input, then writes to a second table over a new connection, and verifies all
 * rows.
 */
public final class Rows {
    private static final byte[] FAMILY = Bytes.toBytes("f");
    private static final int MORE = 100;

    private Rows() {}

    public static void main(String[] arguments) {
        try {
            work(arguments);
        } catch (Exception error) {
            error.printStackTrace();
        }
        Runtime.getRuntime().halt(0);
    }

    private static void work(String[] arguments) throws Exception {
        Configuration settings = settings(arguments[0], arguments[1], arguments[2], arguments[3]);
        UserGroupInformation.setConfiguration(settings);
        UserGroupInformation.loginUserFromKeytab(arguments[2], arguments[3]);
        LocalHBaseCluster cluster = new LocalHBaseCluster(settings, 1);
        cluster.startup();
        int first = 0;
        try (Connection connection = ConnectionFactory.createConnection(settings);
                Table table = create(connection, "first")) {
            System.out.println("writes");
            while (System.in.available() == 0) {
                put(table, first++);
            }
        }
        try (Connection connection = ConnectionFactory.createConnection(settings);
                Table second = create(connection, "second");
                Table table = connection.getTable(TableName.valueOf("first"))) {
            for (int row = 0; row < MORE; row++) {
                put(second, row);
                put(table, first++);
            }
            System.out.println("lost: " + (first - count(table)) + " and " + (MORE - count(second)));
        }
        RecoverableZooKeeper zookeeper = cluster.getActiveMaster().getZooKeeper().getRecoverableZooKeeper();
        for (String znode : List.of("/hbase/master", "/hbase/running")) {
            System.out.println(znode + " " + zookeeper.getAcl(znode, null).toString().replace("\n", ""));
        }
    }

    private static Configuration settings(String quorum, String directory, String principal, String keytab) {
        Configuration settings = HBaseConfiguration.create();
        settings.set("hbase.cluster.distributed", "true");
        settings.set("hbase.zookeeper.quorum", quorum);
        settings.set("hbase.rootdir", "file://" + directory + "/root");
        settings.set("hbase.tmp.dir", directory + "/tmp");
        settings.set("hbase.unsafe.stream.capability.enforce", "false");
        settings.set("hbase.wal.provider", "filesystem");
        settings.set("hadoop.security.authentication", "kerberos");
        settings.set("hbase.security.authentication", "kerberos");
        for (String server : List.of("master", "regionserver")) {
            settings.set("hbase." + server + ".port", "0");
            settings.set("hbase." + server + ".info.port", "-1"); // the jars have no web pages
            settings.set("hbase." + server + ".hostname", "localhost");
            settings.set("hbase." + server + ".kerberos.principal", principal);
            settings.set("hbase." + server + ".keytab.file", keytab);
        }
        return settings;
    }

    private static Table create(Connection connection, String name) throws Exception {
        TableName table = TableName.valueOf(name);
        try (Admin admin = connection.getAdmin()) {
            admin.createTable(TableDescriptorBuilder.newBuilder(table)
                    .setColumnFamily(ColumnFamilyDescriptorBuilder.of(FAMILY)).build());
        }
        return connection.getTable(table);
    }

    private static void put(Table table, int row) throws Exception {
        table.put(new Put(Bytes.toBytes(row)).addColumn(FAMILY, FAMILY, Bytes.toBytes(row)));
    }

    private static int count(Table table) throws Exception {
        int rows = 0;
        try (ResultScanner found = table.getScanner(new Scan())) {
            for (Result result : found) {
                if (Bytes.equals(result.getRow(), result.getValue(FAMILY, FAMILY))) {
                    rows++;
                }
            }
        }
        return rows;
    }
}
