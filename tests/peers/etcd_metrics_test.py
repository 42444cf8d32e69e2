#!/usr/bin/env python3
"""Tests the metrics that etcd's alerts and dashboard query, and the proxy header of a stream.

etcd_metrics_test.py BUILD_DIR [TEST...]     (built: holdfastd)
"""

import contextlib
import http.client
import json
import sys
import unittest

from harness.members import KEY, Cluster, Refusal
from harness.programs import NEW
from harness.waiting import PATIENCE, eventually

# These are all the metrics that contrib/mixin of etcd 3.6 uses.
QUERIED = """etcd_disk_backend_commit_duration_seconds_bucket etcd_disk_wal_fsync_duration_seconds_bucket
    etcd_mvcc_db_total_size_in_bytes etcd_mvcc_db_total_size_in_use_in_bytes
    etcd_network_client_grpc_received_bytes_total etcd_network_client_grpc_sent_bytes_total
    etcd_network_peer_received_bytes_total etcd_network_peer_round_trip_time_seconds_bucket
    etcd_network_peer_sent_bytes_total etcd_network_peer_sent_failures_total etcd_server_has_leader
    etcd_server_leader_changes_seen_total etcd_server_proposals_failed_total etcd_server_quota_backend_bytes
    grpc_server_handled_total grpc_server_handling_seconds_bucket grpc_server_started_total
    process_resident_memory_bytes""".split()
VALUE = "v" * 100_000


class EtcdMetrics(Cluster):
    def test_they_exist_and_follow_traffic_and_failures(self) -> None:
        a, b, c = self.found(NEW, NEW, NEW)
        to_c = f'{{To="{int(c.id()):x}"}}'

        def total(name: str) -> float:
            return sum(value for key, value in a.metrics().items() if key.partition("{")[0] == name)

        a.put(VALUE)
        self.assertEqual(a.get(), VALUE)
        metrics = a.metrics()
        self.assertEqual(set(QUERIED) - {name.partition("{")[0] for name in metrics}, set())
        for name in ("client_grpc_received", "client_grpc_sent", "peer_sent"):
            self.assertGreater(total(f"etcd_network_{name}_bytes_total"), len(VALUE), name)
        self.assertGreater(total("etcd_network_peer_received_bytes_total"), 0)
        self.assertGreater(metrics["etcd_server_quota_backend_bytes"], metrics["etcd_mvcc_db_total_size_in_bytes"])
        put = '{grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"}'
        self.assertEqual(metrics["grpc_server_handling_seconds_count" + put], 2)
        self.assertGreater(metrics["grpc_server_handling_seconds_sum" + put], 0)
        eventually(lambda: a.metrics()["etcd_network_peer_round_trip_time_seconds_count" + to_c] > 0)

        unsent = "etcd_network_peer_sent_failures_total" + to_c
        before = a.metrics()[unsent]
        b.kill()
        c.kill()
        eventually(lambda: a.metrics()[unsent] > before)
        failed = total("etcd_server_proposals_failed_total")
        self.assertRaises(Refusal, a.put, "lost")
        self.assertGreater(total("etcd_server_proposals_failed_total"), failed)

    def test_a_stream_tells_a_proxy_not_to_buffer_it(self) -> None:
        member, = self.found(NEW)
        with contextlib.closing(http.client.HTTPConnection(member.client, timeout=PATIENCE)) as connection:
            connection.request("POST", "/v3/watch", json.dumps({"create_request": {"key": KEY}}))
            with connection.getresponse() as response:
                self.assertEqual(response.getheader("X-Accel-Buffering"), "no")


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], *sys.argv[2:]])
