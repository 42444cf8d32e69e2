// The way to the store for calls that are passed on (Agent R5): which member, in whose name, and
// how many at once. It shares connections, and what is known of each member's health, with the
// library's own calls.
// Threads: all. Callbacks run inside the call or on the library's thread, and must not block.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>

#include <grpcpp/channel.h>
#include <grpcpp/client_context.h>

#include "absl/functional/any_invocable.h"
#include "absl/status/statusor.h"
#include "agent/store/envelope.h"
#include "agent/store/silence_watch.h"
#include "base/runtime.h"
#include "client/call/dispatcher.h"

namespace holdfast::agent {

inline constexpr size_t kPassedCallsMax = 10'000;
inline constexpr size_t kPassedBytesMax = size_t{64} << 20;

// For gRPC's completion queue: runs `then` once, on the library's thread.
void* Tag(absl::AnyInvocable<void(bool ok) &&> then);

// "holdfast: not sent: WHY".
Reply NotSent(absl::StatusCode code, std::string_view why);

class Members {
 public:
  // `dispatcher` outlives it. `has_certificate`: the agent's connections could name a user.
  Members(base::Runtime* runtime, internal::Dispatcher* dispatcher, bool has_certificate)
      : runtime_(runtime),
        dispatcher_(*dispatcher),
        has_certificate_(has_certificate),
        silence_(runtime, dispatcher) {}

  // A place among the calls under way, until its last copy goes. Null: there is none.
  using Ticket = std::shared_ptr<const void>;
  Ticket Admit(size_t bytes);
  static Reply NoRoom();

  // A connection that stands.
  struct Way {
    size_t endpoint = 0;
    std::shared_ptr<grpc::Channel> channel;
    internal::Logins::Pass pass;  // with Identity::kAgent
  };
  // An error says why there is none; nothing has been sent.
  using Found = absl::AnyInvocable<void(absl::StatusOr<Way>) &&>;
  // Endpoints in `refused` are left out.
  void Find(Identity identity, Found found, internal::EndpointFlags refused = {});

  // Gives a call its deadline, metadata and token.
  void Address(const Envelope& envelope, const Way& way, grpc::ClientContext* context) const;
  // How that call has ended; the next one is steered by it.
  Reply Conclude(const Envelope& envelope, const Way& way, const grpc::ClientContext& context,
                 const grpc::Status& status);
  // A member did not know the agent's token. `done`: whether there is another now.
  void LogInAgain(const Way& way, absl::AnyInvocable<void(bool) &&> done);

  grpc::CompletionQueue* queue() { return dispatcher_.loop().queue(); }
  const internal::SeenStores& stores() const { return dispatcher_.stores(); }
  SilenceWatch& silence() { return silence_; }
  uint64_t passed_on() const { return passed_on_; }

 private:
  struct Search;
  void TryNext(std::unique_ptr<Search> search);
  void Await(std::unique_ptr<Search> search, Way way);

  base::Runtime* const runtime_;
  internal::Dispatcher& dispatcher_;
  const bool has_certificate_;
  SilenceWatch silence_;
  std::atomic<size_t> calls_ = 0;
  std::atomic<size_t> bytes_ = 0;
  std::atomic<uint64_t> passed_on_ = 0;
};

}  // namespace holdfast::agent
