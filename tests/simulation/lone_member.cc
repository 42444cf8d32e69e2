#include "tests/simulation/lone_member.h"

#include <utility>

#include "tests/simulation/history_recorder.h"

namespace holdfast::simulation {

LoneMember::LoneMember(World& world, Host* host)
    : world_(world), directory_(world.NewValue("other")) {
  member_.host = host != nullptr ? host : AddHost(directory_);
  member_.host->runs_member = true;
  member_.initial_cluster = member_.name() + "=" + member_.PeerUrl();
}

CommandResult LoneMember::Restore(const std::string& backup, std::vector<std::string> arguments) {
  arguments.insert(
      arguments.begin(),
      {"snapshot", "restore", backup, "--data-dir=" + DataDir(), "--name=" + member_.name(),
       "--initial-advertise-peer-urls=" + member_.PeerUrl(),
       "--initial-cluster-token=" + directory_, "--initial-cluster=" + member_.initial_cluster});
  return Run(arguments);
}

void LoneMember::Start(std::vector<std::string> flags) {
  LogStory("starts another cluster on {}", member_.name());
  flags.push_back("--initial-cluster-token=" + directory_);
  StartMemberProcess(&member_, world_.settings, directory_, std::move(flags));
  // A deadline that faults extend would never pass, because the caller may hold one.
  const auto is_ready = [this] { return CallHttp(member_.Address(), "GET /readyz").status == 200; };
  while (member_.running() && Now() < member_.started_at + kRecoveryTime && !is_ready())
    Sleep(absl::Milliseconds(500));
  if (!Judge<"G13/new-cluster-does-not-start">().Expect(is_ready(), "on {}", member_.name()))
    CheckAndExit(world_);
}

Values LoneMember::Read(const std::string& prefix) {
  EtcdClient client(member_.Address(), world_.RootUser());
  RpcResult<etcdserverpb::RangeResponse> read;
  world_.Require("a read of the other cluster", [&] {
    read = client.Range(RequestFor<etcdserverpb::RangeRequest>(prefix));
    return read.ok();
  });
  return ValuesOf(read.response);
}

}  // namespace holdfast::simulation
