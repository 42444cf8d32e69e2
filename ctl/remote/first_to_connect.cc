#include "ctl/remote/first_to_connect.h"

#include <algorithm>
#include <optional>

#include <grpcpp/completion_queue.h>

#include "absl/time/time.h"
#include "base/steady.h"
#include "client/call/grpc_time.h"

namespace holdfast::ctl {
namespace {

constexpr absl::Duration kRaceTimeMax = absl::Milliseconds(250);
constexpr absl::Duration kRacePollInterval = absl::Milliseconds(1);
// An earlier endpoint may take twice as long as the quickest one, plus this.
constexpr absl::Duration kRaceSlack = absl::Milliseconds(25);

}  // namespace

size_t FirstToConnect(const std::vector<std::shared_ptr<grpc::Channel>>& channels) {
  if (channels.size() < 2) return 0;
  // gRPC makes progress with a connection only while a queue that watches it is polled.
  grpc::CompletionQueue queue;
  size_t watching = 0;
  void* tag = nullptr;
  bool changed = false;
  const absl::Duration began = base::SteadyNow();
  absl::Duration end = began + kRaceTimeMax;
  std::optional<size_t> ready;
  for (bool open = true; open && base::SteadyNow() < end;) {
    open = false;
    for (size_t i = 0; i < ready.value_or(channels.size()); ++i) {
      const grpc_connectivity_state state = channels[i]->GetState(/*try_to_connect=*/true);
      if (state == GRPC_CHANNEL_READY) {
        ready = i;
        end = std::min(end, 2 * base::SteadyNow() - began + kRaceSlack);
      } else if (state == GRPC_CHANNEL_IDLE || state == GRPC_CHANNEL_CONNECTING) {
        channels[i]->NotifyOnStateChange(state, internal::GrpcDeadlineIn(kRacePollInterval), &queue,
                                         tag);
        ++watching;
        open = true;
      }
    }
    for (; watching > 0; --watching) queue.Next(&tag, &changed);
  }
  return ready.value_or(0);
}

}  // namespace holdfast::ctl
