"""DescribeConfigs and the request log hide what `serve --print-config` hides."""

import pytest

from barnabas.protocol import messages as m
from harness.cluster import BARNABAS, Cluster
from harness.threaded_broker import ThreadedBroker
from harness.wire import Wire

TOPIC, BROKER = 2, 4
URL = "sasl.oauthbearer.jwks.endpoint.url"


def settings(tmp_path):
    (tmp_path / "vault").write_text("issuer=swordfish\nbytes=7654321\n")
    return {
        "config.providers": "file",
        "config.providers.file.class": "org.apache.kafka.common.config.provider.FileConfigProvider",
        "sasl.oauthbearer.expected.issuer": f"${{file:{tmp_path}/vault:issuer}}",
        "message.max.bytes": f"${{file:{tmp_path}/vault:bytes}}",
        URL: "https://kafka:sword,fish@127.0.0.1:1/keys",
        "sasl.oauthbearer.token.endpoint.url": "https://127.0.0.1:1/@token",
    }


def describe(wire, kind, name):
    resource = m.DescribeConfigsRequestDescribeConfigsResource(
        resource_type=kind, resource_name=name, configuration_keys=None
    )
    response = wire.ask(m.DescribeConfigsRequest(resources=[resource], include_synonyms=True), 4)
    return {one.name: one for one in response.results[0].configs}


def alter(wire, name, value):
    change = m.IncrementalAlterConfigsRequestAlterableConfig(name=name, config_operation=0, value=value)
    resource = m.IncrementalAlterConfigsRequestAlterConfigsResource(
        resource_type=BROKER, resource_name="1", configs=[change]
    )
    wire.ask(m.IncrementalAlterConfigsRequest(resources=[resource]), 1)


def check_hidden(wire):
    configs = describe(wire, BROKER, "1")
    issuer = configs["sasl.oauthbearer.expected.issuer"]
    assert (issuer.value, issuer.is_sensitive) == (None, True)
    assert configs[URL].value == "https://[hidden]@127.0.0.1:1/keys"
    assert configs["sasl.oauthbearer.token.endpoint.url"].value == "https://127.0.0.1:1/@token"
    assert not [one for config in configs.values() for one in config.synonyms if "fish" in str(one.value)]


def test_provided_values_and_logins_in_urls_are_hidden_but_not_what_clients_need(tmp_path, request_log):
    overrides = map("=".join, settings(tmp_path).items())
    with ThreadedBroker(tmp_path / "data", *overrides) as running, Wire(running.port) as wire:
        check_hidden(wire)
        alter(wire, URL, "https://kafka:catfish@127.0.0.1:1/other")
        wire.make_topic("t")
        assert describe(wire, TOPIC, "t")["max.message.bytes"].value == "7654321"
        alter(wire, "message.max.bytes", "2000000")
        dynamic = describe(wire, BROKER, "1")["message.max.bytes"]
        assert (dynamic.value, dynamic.is_sensitive, dynamic.synonyms[1].value) == ("2000000", False, None)
    assert "https://[hidden]@127.0.0.1:1/other" in request_log.text
    assert "fish" not in request_log.text


@pytest.mark.extended
def test_a_broker_of_a_cluster_hides_them_too(tmp_path):
    cluster = Cluster(tmp_path, [BARNABAS], [BARNABAS])
    cluster.brokers[1].properties |= settings(tmp_path)
    with cluster, Wire(cluster.brokers[1].port) as wire:
        check_hidden(wire)
