#include "concurrency_test_util.h"

#include <unistd.h>

#include "tests/test_cluster.h"

namespace holdfast::server::testing {

namespace {

// gRPC 1.51 ends its callback threads with the last channel that used them, and may crash if one of
// those threads drops that channel. These tests have such a channel each, so one more is kept for
// good. The client library does the same (client/call/grpc_use.h).
void KeepCallbackThreads() {
  static const auto* const stub = [] {
    auto* const kept = new etcdserverpb::KV::Stub(grpc::CreateChannel("", nullptr));
    const etcdserverpb::RangeRequest request;
    Pending<etcdserverpb::RangeResponse> call;
    call.Begin([&](auto* context, auto* response, auto done) {
      kept->async()->Range(context, &request, response, std::move(done));
    });
    return kept;
  }();
  CHECK(stub != nullptr);
}

std::unique_ptr<bench::LocalCluster> StartOne(const std::string& binary) {
  KeepCallbackThreads();
  bench::LocalClusterOptions options;
  options.binary = binary;
  options.members = 1;
  static const ScratchDir root;  // Several cases share a cluster.
  options.root = root.path();
  auto started = StartTestCluster(options);
  CHECK_MSG(started.ok(), started.status().ToString());
  return *std::move(started);
}

}  // namespace

std::unique_ptr<bench::LocalCluster> StartEtcd() { return StartOne(kEtcd); }

std::unique_ptr<bench::LocalCluster> StartHoldfastd() {
  return StartOne(bench::BinaryBesideOwn("holdfastd"));
}

bench::LocalCluster* SharedHoldfastd() {
  static const std::unique_ptr<bench::LocalCluster> cluster = StartHoldfastd();
  return cluster.get();
}

bench::LocalCluster* SharedEtcd() {
  if (access(kEtcd, X_OK) != 0) return nullptr;
  // Destroyed at exit, which kills it.
  static const std::unique_ptr<bench::LocalCluster> cluster = StartEtcd();
  return cluster.get();
}

}  // namespace holdfast::server::testing
