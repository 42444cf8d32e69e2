"""Tests Python's etcd3, which logs in once and keeps its token.

outside_clients_test.cc creates the users first.
"""

import argparse
import sys
import unittest
from urllib.parse import urlsplit

import etcd3
import grpc

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("--endpoint", type=urlsplit)
for flag, name in (("--cacert", "ca_cert"), ("--cert", "cert_cert"), ("--key", "cert_key")):
    parser.add_argument(flag, dest=name)
parser.add_argument("tests", nargs="*")
TLS = vars(parser.parse_args())
URL, TESTS = TLS.pop("endpoint"), TLS.pop("tests")


class LoginTest(unittest.TestCase):
    def login(self, user, password):
        return etcd3.client(URL.hostname, URL.port, user=user, password=password, timeout=60,
                            grpc_options=[("grpc.enable_http_proxy", 0)], **TLS)

    def test_keys_watches_and_leases(self):
        ann = self.login("ann", "ann-pw")
        events, cancel = ann.watch("k")
        lease = ann.lease(600)
        ann.put("k", "v", lease=lease)
        self.assertEqual(next(events).value, b"v")
        self.assertEqual(lease.refresh()[0].TTL, 600)
        self.assertTrue(ann.replace("k", "v", "w"))
        self.assertEqual(ann.get("k")[0], b"w")
        cancel()

    def test_a_grant_applies_to_an_existing_token(self):
        ann, root = self.login("ann", "ann-pw"), self.login("root", "root-pw")
        root.put("other", "v")
        with self.assertRaisesRegex(grpc.RpcError, "etcdserver: permission denied"):
            ann.get("other")
        grant = etcd3.etcdrpc.AuthRoleGrantPermissionRequest(name="app", perm={"key": b"other"})
        root.auth_stub.RoleGrantPermission(grant, metadata=root.metadata)
        self.assertEqual(ann.get("other")[0], b"v")

    def test_a_wrong_password(self):
        with self.assertRaisesRegex(grpc.RpcError, "etcdserver: authentication failed"):
            self.login("ann", "wrong")


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], *TESTS], verbosity=2)
