"""SASL authentication tests, compared with ZooKeeper and using a real Kerberos KDC."""
