"""Tests of client authentication, and of clients that cannot use the cluster's DNS."""

from e2e.apps.curator import Curator, Write
from e2e.framework.api import Api
from e2e.framework.ensemble import Ensemble, pod_uids
from e2e.framework.provider import Provider


def test_digest_password_change_takes_effect_without_restarting_pods(
    ensemble: Ensemble, provider: Provider, api: Api
) -> None:
    namespace = ensemble.namespace
    secret = {"metadata": {"name": "users"}, "stringData": {"users": "app:first\n"}}
    api.create("secrets", namespace, secret)
    users = {"name": "users", "key": "users"}
    ensemble.apply(auth={"sasl": {"digest": {"users": users}}, "requireSasl": True})
    client = Curator(provider, api, namespace)
    client.start()
    ensemble.wait_settled(3)
    pods, members = pod_uids(ensemble), ensemble.addresses()
    ensemble.wait("a login", lambda: client.login(members[0], "app", "first") == "app")
    assert client.login(members[0], "app", "second") == "AUTHFAILED"
    assert client.login(members[0]) == "SESSIONCLOSEDREQUIRESASLAUTH"

    api.patch("secrets", namespace, "users", {"stringData": {"users": "app:second\n"}})
    ensemble.wait(
        "every member to accept the new password",
        lambda: all(client.login(member, "app", "second") == "app" for member in members),
    )
    assert client.login(members[0], "app", "first") == "AUTHFAILED"
    assert pod_uids(ensemble) == pods


def test_curator_session_survives_rollouts(
    ensemble: Ensemble, provider: Provider, api: Api
) -> None:
    ensemble.apply(services={"client": {"type": "NodePort", "allowUnauthenticated": True}})
    ensemble.wait_settled(3)
    (port,) = api.get("services", ensemble.namespace, ensemble.name)["spec"]["ports"]
    entry = f"{ensemble.pods()[0]['status']['hostIP']}:{port['nodePort']}"
    client = Curator(provider, api, ensemble.namespace)
    client.start(entry)
    session = ensemble.wait("a write", client.last_write).session

    def next_write() -> Write:
        number = client.last_write().number
        ensemble.wait("another write", lambda: client.last_write().number > number + 1)
        return client.last_write()

    ensemble.restart()
    write = next_write()
    assert (write.session, write.servers) == (session, frozenset({entry}))

    ensemble.change(services={"members": {"type": "NodePort", "allowUnauthenticated": True}})
    ensemble.wait("Curator to adopt three addresses", lambda: len(client.last_write().servers) == 3)
    ensemble.restart()
    write = next_write()
    assert write.session == session
    assert write.servers == set(ensemble.status()["endpoints"]["advertised"])
