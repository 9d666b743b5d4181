<?xml version="1.0"?>
<!-- Configuration template for a ClickHouse server under test. The launcher fills in the placeholders. -->
<!-- It must suit both a current server and 18.16. -->
<clickhouse>
  <logger><level>information</level><console>1</console></logger>
  <listen_host>{listen_host}</listen_host>
  <tcp_port>{tcp_port}</tcp_port>
  <http_port>{http_port}</http_port>
  <interserver_http_host>{own_host}</interserver_http_host>
  <interserver_http_port>{interserver_port}</interserver_http_port>
  <path>{data}/</path>
  <tmp_path>{data}/tmp/</tmp_path>
  <format_schema_path>{data}/schemas/</format_schema_path>
  <users_config>users.xml</users_config>
  <default_profile>default</default_profile>
  <default_database>default</default_database>
  <mark_cache_size>67108864</mark_cache_size>
  <!-- By default, a current server keeps a dropped table and its znodes for eight minutes. -->
  <database_atomic_delay_before_drop_table_sec>0</database_atomic_delay_before_drop_table_sec>
  <zookeeper>
    {keeper_nodes}
    <session_timeout_ms>{session_timeout_ms}</session_timeout_ms>
  </zookeeper>
  <macros><replica>{replica}</replica></macros>
</clickhouse>
