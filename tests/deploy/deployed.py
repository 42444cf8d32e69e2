"""Reads the alerts, the dashboard and the manifests in deploy/ for the tests."""

import json
import os
import re
from collections.abc import Iterator
from typing import Any

import yaml

# Matches the names on a member's /metrics by their prefixes, and Prometheus's own metric `up`.
METRIC = re.compile(r"\b((?:etcd|holdfast|grpc_server|process|os)_\w+|up)\b")


def alerts(source: str) -> list[dict[str, Any]]:
    with open(os.path.join(source, "deploy/prometheus/holdfast-alerts.yaml"), encoding="utf-8") as file:
        return [rule for group in yaml.safe_load(file)["groups"] for rule in group["rules"]]


def is_about_agents(alert: dict[str, Any]) -> bool:
    return alert["alert"].startswith(("HoldfastAgent", "HoldfastClient"))


def dashboard(source: str) -> dict[str, Any]:
    with open(os.path.join(source, "deploy/grafana/holdfast.json"), encoding="utf-8") as file:
        return json.load(file)


def dashboard_queries(source: str) -> Iterator[tuple[str, str]]:
    """Yields each panel's title and query, with the variables substituted as Grafana would."""
    for panel in dashboard(source)["panels"]:
        for target in panel["targets"]:
            query = target["expr"].replace("$__rate_interval", "5m").replace("$job", "holdfast")
            yield panel["title"], query


def metrics_in(query: str) -> set[str]:
    """Returns the metrics that a query names. Quoted text is ignored."""
    return set(METRIC.findall(re.sub(r'"[^"]*"', '""', query)))


def manifests(source: str, name: str) -> dict[tuple[str, str], dict[str, Any]]:
    """Returns the Kubernetes objects of a manifest file, keyed by kind and name."""
    with open(os.path.join(source, "deploy/kubernetes", name), encoding="utf-8") as file:
        return {(part["kind"], part["metadata"]["name"]): part for part in yaml.safe_load_all(file)}


def image_variables(source: str | os.PathLike) -> dict[str, str]:
    """Returns the environment that the Containerfile sets."""
    with open(os.path.join(source, "deploy/Containerfile"), encoding="utf-8") as file:
        lines = re.findall(r"(?m)^ENV (.*)", file.read().replace("\\\n", ""))
    return dict(word.split("=", 1) for line in lines for word in line.split())
