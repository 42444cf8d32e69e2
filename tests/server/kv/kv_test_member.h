// One member without Raft: the real KV service over the real pipeline, state machine and store, on
// a gRPC connection, with a FakeNode between.
#pragma once

#include <memory>

#include <grpcpp/grpcpp.h>

#include "etcd/rpc.grpc.pb.h"
#include "kv_test_util.h"
#include "server/apply/state_machine.h"
#include "server/kv/kv_service.h"
#include "server/request/request_pipeline.h"
#include "tests/base/fake_clock_runtime.h"
#include "tests/scratch_dir.h"
#include "tests/server/fake_node.h"
#include "tests/wire/test_server.h"

namespace holdfast::server::testing {

struct TestMember {
  static constexpr uint64_t kCluster = 11;
  static constexpr uint64_t kMember = 22;

  explicit TestMember(KvService::Options options) {
    RequestPipeline::Options pipeline_options;
    pipeline_options.origin = 42;
    pipeline_ = RequestPipeline::Create(base::Runtime::System(), pipeline_options);
    KvStateMachine::Options machine_options;
    machine_options.dir = dir_ / "sm";
    machine_options.cluster_id = kCluster;
    machine_options.pipeline = pipeline_.get();
    auto machine = KvStateMachine::Open(machine_options);
    CHECK_OK(machine.status());
    machine_ = *std::move(machine);
    node_ = std::make_unique<FakeNode>(machine_.get());
    pipeline_->SetNode(node_.get());
    admission_ = std::make_unique<Admission>(base::Runtime::System(), node_.get());
    member_ = {&clock_,         {kCluster, NodeId(kMember)},
               node_.get(),     machine_.get(),
               pipeline_.get(), admission_.get()};
    service_ = KvService::Create(member_, options);
    server_ = std::make_unique<TestServer>(std::vector<RpcService*>{service_->service()});
    stub_ = etcdserverpb::KV::NewStub(server_->Connect());
  }
  ~TestMember() {
    pipeline_->Stop();
    service_->Stop();
    server_->Shutdown();
  }

  ScratchDir dir_;
  base::FakeClockRuntime clock_;
  std::unique_ptr<RequestPipeline> pipeline_;
  std::unique_ptr<KvStateMachine> machine_;
  std::unique_ptr<FakeNode> node_;
  std::unique_ptr<Admission> admission_;
  MemberContext member_;
  std::unique_ptr<KvService> service_;
  std::unique_ptr<TestServer> server_;
  std::unique_ptr<etcdserverpb::KV::Stub> stub_;
};

}  // namespace holdfast::server::testing
