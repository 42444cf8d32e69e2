// Shared helpers for the tests of peer connections, which carry the calls between two members. The
// main one is a pair of connected ends that run without threads and in virtual time.
#pragma once

#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "tests/link/stepped_peer_connection.h"
#include "tests/tls/tls_fixture.h"
#include "wire/link/limits.h"

namespace holdfast::server {

inline constexpr absl::Duration kNoDeadline = absl::InfiniteDuration();
// The interval at which an event loop checks its timeouts.
inline constexpr auto kSweep = EventLoop::kSweepInterval;

// Returns the call's final status as a string, or "open" if the call has not ended. Never blocks.
inline std::string Outcome(const LinkCallRef& call) {
  return call->over() ? call->Wait().ToString(absl::StatusToStringMode::kWithNoExtraData) : "open";
}

// What a call's listener has received: the messages, and how often the call's end was reported.
struct Told {
  std::vector<std::string> messages;
  int ends = 0;
};

// Installs a listener on `call`, and returns the record that the listener fills.
inline std::shared_ptr<Told> ListenTo(const LinkCallRef& call) {
  auto told = std::make_shared<Told>();
  call->Listen({[told](std::vector<std::string> messages) {
                  EXPECT_EQ(told->ends, 0);
                  for (std::string& one : messages) told->messages.push_back(std::move(one));
                },
                [told](const absl::Status&) { ++told->ends; }});
  return told;
}

// Both ends of one peer connection. Bytes move between them only when the test forwards them.
struct LinkPair {
  // Completes a TLS handshake between the two ends.
  void Secure(const std::shared_ptr<TlsContext>& dialing,
              const std::shared_ptr<TlsContext>& accepting) {
    CHECK(dialer.near.BeginTlsTo(dialing, "localhost") && acceptor.near.BeginTls(accepting, true));
    for (bool done = false; !done; Settle()) {
      done = dialer.near.Handshake().value();
      done = acceptor.near.Handshake().value() && done;
    }
  }
  // Forwards bytes once in each direction, and runs the receiver. Returns false if nothing
  // happened.
  bool Step() {
    bool moved = false;
    for (const auto& [from, to] : {std::pair(&dialer, &acceptor), std::pair(&acceptor, &dialer)}) {
      moved = from->CarryTo(*to, SIZE_MAX) || moved;
      moved = to->Run() || moved;
    }
    return moved;
  }
  // Steps until both ends are idle. No time passes, so a lost wake-up cannot be hidden by the event
  // loop's periodic timeout check.
  void Settle() {
    while (Step()) {
    }
  }
  // Advances virtual time on both ends, one timeout check at a time.
  void Pass(SteadyTime::duration time) {
    for (; time.count() > 0; time -= kSweep) {
      dialer.Run(kSweep);
      acceptor.Run(kSweep);
      Settle();
    }
  }

  SteppedLink dialer{true};
  SteppedLink acceptor{false};
};

// Provides a TLS context for each end of a peer connection.
class LinkFixture : public TlsFixture {
 protected:
  // Returns a member's TLS context. It has its own empty revocation list, which is called `name`.
  std::shared_ptr<TlsContext> MemberContext(const test::Credentials& own,
                                            const std::string& name) const {
    TlsOptions options;
    options.between_members = true;
    options.trusted_ca_file = ca_.ca_file();
    options.crl_file = ca_.Revoke({}, name);
    options.key_file = own.key_file;
    options.cert_file = own.cert_file;
    return TlsContext::Open(options).value();
  }

  // Starts both ends with `protocol`, which is "frames", "tls" or "grpc". The protocol handshake is
  // still in flight when this returns.
  void Connect(LinkPair& pair, std::string_view protocol) const {
    if (protocol == "tls") pair.Secure(dialing_, accepting_);
    pair.dialer.Begin();
    pair.acceptor.Begin();
    // Corrupts the offered protocol, so that the acceptor responds as an older release does.
    if (protocol == "grpc") pair.dialer.CarryTo(pair.acceptor, SIZE_MAX, kLinkOffer.size() * 8 - 1);
  }

  const test::Credentials caller_ = ca_.Server("caller");
  const std::shared_ptr<TlsContext> dialing_ = MemberContext(caller_, "dialing");
  const std::shared_ptr<TlsContext> accepting_ = MemberContext(server_, "accepting");
};

// Names each instance of a parameterized test after its protocol.
inline std::string NameOfProtocol(const testing::TestParamInfo<std::string>& info) {
  return info.param;
}

}  // namespace holdfast::server
