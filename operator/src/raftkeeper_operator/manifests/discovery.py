"""The discovery ConfigMap, which gives applications the connection string in ready-to-use forms.

The configuration files name the client Service instead of the members, so scaling the cluster does not change them.
This matters because ClickHouse reloads a changed configuration and starts a new session. A single host name also
needs only one Kerberos principal.
"""

from raftkeeper_operator.api.names import CLIENT_TLS_PORT
from raftkeeper_operator.manifests.cluster_context import ClusterContext, Object

HBASE_TLS = {
    "hbase.zookeeper.property.client.secure": "true",
    "hbase.zookeeper.property.clientCnxnSocket": "org.apache.zookeeper.ClientCnxnSocketNetty",
}


def build_discovery_config(cluster: ClusterContext) -> Object:
    """Build the ConfigMap `<cluster>-discovery`."""
    names, port = cluster.names, cluster.published_port
    return {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": cluster.metadata(names.discovery_config, component="discovery"),
        "data": {
            "connectString": names.connection_string(port),
            "host": names.client_host,
            "port": str(port),
            "members": ",".join(f"{names.pod_host(pod)}:{port}" for pod in cluster.wanted_pods),
            "clickhouse.xml": _clickhouse(names.client_host, port),
            "hbase-site.xml": _hbase(names.client_host, port),
        },
    }


def _clickhouse(host: str, port: int) -> str:
    secure = "      <secure>1</secure>\n" if port == CLIENT_TLS_PORT else ""
    return (
        "<clickhouse>\n"
        "  <zookeeper>\n"
        "    <node>\n"
        f"      <host>{host}</host>\n"
        f"      <port>{port}</port>\n"
        f"{secure}"
        "    </node>\n"
        "  </zookeeper>\n"
        "</clickhouse>\n"
    )


def _hbase(host: str, port: int) -> str:
    properties = {
        "hbase.zookeeper.quorum": host,
        "hbase.zookeeper.property.clientPort": str(port),
        **(HBASE_TLS if port == CLIENT_TLS_PORT else {}),
    }
    lines = "".join(
        f"  <property><name>{name}</name><value>{value}</value></property>\n"
        for name, value in properties.items()
    )
    return f"<configuration>\n{lines}</configuration>\n"
