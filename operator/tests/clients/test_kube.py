"""Tests for the Kubernetes API client, against the fake API server."""

import asyncio
import socket

import pytest
from kubernetes.config import ConfigException
from tests.fake_api.objects import ApiError
from tests.fake_api.server import FakeApi, access_to

from harness.polling import TIMEOUT_S
from raftkeeper_operator.clients import kube as kube_module
from raftkeeper_operator.clients.errors import (
    Conflict,
    KubeError,
    Rejected,
    TooManyRequests,
    Unreachable,
)
from raftkeeper_operator.clients.kube import Kube
from raftkeeper_operator.clients.kube_access import Call
from raftkeeper_operator.clients.resources import CONFIG_MAPS, PODS, resource_of


def config_map(name: str, **data: str) -> dict[str, object]:
    meta = {"namespace": "ns", "name": name, "labels": {"a": "b"}}
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": meta, "data": data}


async def test_get_returns_none_for_a_missing_object(kube: Kube) -> None:
    assert await kube.get(CONFIG_MAPS, "ns", "a") is None


async def test_apply_removes_omitted_fields(kube: Kube) -> None:
    await kube.apply(config_map("a", x="1", y="2"))
    await kube.apply(config_map("a", x="3"))
    found = await kube.get(CONFIG_MAPS, "ns", "a")
    assert found is not None
    assert found["data"] == {"x": "3"}


async def test_unchanged_apply_keeps_the_resource_version(kube: Kube) -> None:
    first = await kube.apply(config_map("a", x="1"))
    second = await kube.apply(config_map("a", x="1"))
    assert first["metadata"]["resourceVersion"] == second["metadata"]["resourceVersion"]


async def test_create_raises_conflict_if_the_object_exists(kube: Kube) -> None:
    await kube.create(config_map("a", x="1"))
    with pytest.raises(Conflict):
        await kube.create(config_map("a", x="2"))


async def test_list_follows_pagination(kube: Kube, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(kube_module, "PAGE_OBJECTS", 2)
    for number in range(5):
        await kube.create(config_map(f"a{number}"))
    assert len(await kube.list_objects(CONFIG_MAPS, "ns", labels="a=b")) == 5
    assert await kube.list_objects(CONFIG_MAPS, "ns", labels="a=c") == []
    assert await kube.list_objects(CONFIG_MAPS, "elsewhere") == []


async def test_replace_rejects_a_stale_resource_version(kube: Kube) -> None:
    observed = await kube.create(config_map("a", x="1"))
    await kube.apply(config_map("a", x="2"))
    with pytest.raises(Conflict):
        await kube.replace(observed)
    del observed["metadata"]["resourceVersion"]
    with pytest.raises(ValueError, match="resourceVersion"):
        await kube.replace(observed)


async def test_delete_requires_a_matching_uid(kube: Kube) -> None:
    observed = await kube.create(config_map("a"))
    with pytest.raises(Conflict):
        await kube.delete(CONFIG_MAPS, "ns", "a", uid="another")
    assert await kube.delete(CONFIG_MAPS, "ns", "a", uid=observed["metadata"]["uid"])
    assert not await kube.delete(CONFIG_MAPS, "ns", "a", uid=observed["metadata"]["uid"])


async def test_delete_rejects_a_stale_resource_version(kube: Kube) -> None:
    observed = (await kube.create(config_map("a", x="1")))["metadata"]
    await kube.apply(config_map("a", x="2"))
    with pytest.raises(Conflict):
        await kube.delete(
            CONFIG_MAPS, "ns", "a", uid=observed["uid"], version=observed["resourceVersion"]
        )


async def test_evict_is_rejected_by_the_disruption_budget_or_a_uid_mismatch(
    api: FakeApi, kube: Kube
) -> None:
    pod = api.put({"apiVersion": "v1", "kind": "Pod", "metadata": {"namespace": "ns", "name": "p"}})
    pod["status"] = {"conditions": [{"type": "Ready", "status": "True"}]}
    budget = {"kind": "PodDisruptionBudget", "metadata": {"namespace": "ns", "name": "b"}}
    api.put(budget | {"spec": {"minAvailable": 1}})
    uid = pod["metadata"]["uid"]
    with pytest.raises(TooManyRequests):
        await kube.evict("ns", "p", uid=uid)
    api.put(budget | {"spec": {"minAvailable": 0}})
    with pytest.raises(Conflict):
        await kube.evict("ns", "p", uid="another")
    assert await kube.evict("ns", "p", uid=uid)
    assert not await kube.evict("ns", "p", uid=uid)
    assert await kube.get(PODS, "ns", "p") is None


@pytest.mark.parametrize(
    ("status", "error"),
    [(403, Rejected), (422, Rejected), (429, TooManyRequests), (503, Unreachable)],
)
async def test_http_status_maps_to_exception_type(
    api: FakeApi, kube: Kube, status: int, error: type[KubeError]
) -> None:
    api.faults.append(lambda _method, _path: ApiError(status, "Because", "of this"))
    with pytest.raises(error, match=r"GET /api/v1/.*: of this") as caught:
        await kube.get(CONFIG_MAPS, "ns", "a")
    assert caught.value.reason == "Because"


async def test_refused_connection_raises_unreachable() -> None:
    client = Kube(access_to("http://127.0.0.1:9"))
    async with asyncio.timeout(TIMEOUT_S):
        with pytest.raises(Unreachable):
            await client.get(CONFIG_MAPS, "ns", "a")
    await client.close()


async def test_unresponsive_server_times_out(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(kube_module, "DEADLINE_S", 0.2)
    with socket.create_server(("127.0.0.1", 0)) as never_accepts:
        host, port = never_accepts.getsockname()
        client = Kube(access_to(f"http://{host}:{port}"))
        with pytest.raises(Unreachable):
            await client.get(CONFIG_MAPS, "ns", "a")
        await client.close()


async def test_error_message_includes_a_non_json_response_body(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def page(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 502 Bad\r\nContent-Length: 9\r\nConnection: close\r\n\r\nSorry, no")
        writer.close()

    server = await asyncio.start_server(page, "127.0.0.1", 0)
    host, port = server.sockets[0].getsockname()
    client = Kube(access_to(f"http://{host}:{port}"))
    with pytest.raises(Unreachable, match="Sorry, no"):
        await client.get(CONFIG_MAPS, "ns", "a")
    server.close()
    await client.close()


def test_watch_streams_objects_until_the_server_closes_it(api: FakeApi) -> None:
    api.put(config_map("a"))
    objects = api.access().watch(Call("GET", CONFIG_MAPS.path(), [("timeoutSeconds", "1")]), 5)
    assert next(objects)["metadata"]["name"] == "a"
    api.put(config_map("b"))
    assert next(objects)["metadata"]["name"] == "b"
    assert list(objects) == []


def test_unknown_kind_is_rejected() -> None:
    with pytest.raises(ValueError, match="Ingress"):
        resource_of("Ingress")


async def test_unreadable_credentials_raise_unreachable(api: FakeApi) -> None:
    access = api.access()

    def fail(_configuration: object) -> None:
        raise ConfigException("Service token file does not exist.")

    configuration = access._client.configuration
    configuration.api_key = {"authorization": "Bearer old"}
    configuration.refresh_api_key_hook = fail
    with pytest.raises(Unreachable, match="token file"):
        access.request(Call("GET", "/api/v1/pods"), 5)
