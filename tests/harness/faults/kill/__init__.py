"""The kill test (`make faults NAME=kill`): kill a server under write load, and check that acknowledged writes survive.

It uses only the client protocol, so it also runs against ZooKeeper.
"""
