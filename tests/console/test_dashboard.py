"""Every query of the Grafana dashboard, against a real Prometheus that scrapes a broker."""

import json
import math
import re
import subprocess
from contextlib import ExitStack
from pathlib import Path
from string import Template

import pytest
from confluent_kafka import Producer

from barnabas.client.cluster import Cluster
from barnabas.client.groups import commit_offsets
from barnabas.operations.web.console.app import PAGES
from barnabas.operations.web.console.visit import url
from harness.console import Visitor, console_broker, prometheus
from harness.ports import reserved_port
from harness.waiting import wait_until
from harness.wire import Wire

DASHBOARD = json.loads((Path(__file__).parents[2] / "deploy/grafana-dashboard.json").read_text())
POSITIVE = {"Records in", "Bytes in", "Bytes out", "How records were sent", "Oldest open transaction"}


@pytest.mark.interop
@pytest.mark.timeout(600)
def test_every_panel_has_data_and_the_metrics_port_has_no_console(tmp_path):
    program = prometheus()
    with ExitStack() as stack:
        metrics, address = (f"127.0.0.1:{stack.enter_context(reserved_port())}" for _ in range(2))
        broker = stack.enter_context(console_broker(tmp_path, {"metrics.listener": metrics}))
        assert {Visitor(metrics)(path)[0] for path in PAGES} == {404}
        job = {"job_name": "barnabas", "scrape_interval": "1s", "static_configs": [{"targets": [metrics]}]}
        (tmp_path / "prometheus.yml").write_text(json.dumps({"scrape_configs": [job]}))
        server = stack.enter_context(
            subprocess.Popen(
                [program, f"--web.listen-address={address}", "--storage.tsdb.path=tsdb"], cwd=tmp_path
            )
        )
        stack.callback(server.kill)

        wire = stack.enter_context(Wire(broker.port, 60))
        for name in ("busy", "quiet"):
            wire.make_topic(name)
            assert wire.produce_values(name, [b"x"] * 10) == 0
        with Cluster([(broker.host, broker.port)]) as cluster:
            commit_offsets(cluster, "billing", {("quiet", 0): 3})
        producer = Producer(
            {
                "bootstrap.servers": broker.bootstrap,
                "transactional.id": "open",
                "transaction.timeout.ms": 600_000,
            }
        )
        producer.init_transactions(60)
        producer.begin_transaction()
        producer.produce("busy", b"x")
        assert producer.flush(60) == 0

        def query(expression, label):
            """Make some traffic and return the finite results by a label."""
            wire.produce_values("busy", [b"x"])
            wire.fetch("quiet", 0)
            text = Template(expression).substitute(instance=metrics, job="barnabas", __rate_interval="1m")
            try:
                status, body = Visitor(address)(url("/api/v1/query", query=text))
            except ConnectionError:
                return {}
            assert status in (200, 503), body
            results = json.loads(body)["data"]["result"] if status == 200 else []
            values = {label and one["metric"][label]: float(one["value"][1]) for one in results}
            return {key: value for key, value in values.items() if math.isfinite(value)}

        def has_data(panel):
            (target,) = panel["targets"]
            found = query(target["expr"], target.get("legendFormat", "").strip("{}"))
            if panel["title"] == "Consumer lag":
                return found == {"billing": 7}
            return any(found.values()) if panel["title"] in POSITIVE else found

        for panel in DASHBOARD["panels"]:
            wait_until(lambda panel=panel: has_data(panel), panel["title"], 120)
        for variable, value in zip(DASHBOARD["templating"]["list"][1:], ("barnabas", metrics), strict=True):
            parts = re.fullmatch(r"label_values\((.*), (\w+)\)", variable["query"]).groups()
            assert wait_until(lambda parts=parts: query(*parts), variable["name"], 120) == {value: 1}
