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
inline std::string Outcome(const PeerCallRef& call) {
  return call->ended() ? call->Wait().ToString(absl::StatusToStringMode::kWithNoExtraData) : "open";
}

// What a call's listener has received: the messages, and how often the call's end was reported.
struct ReceivedMessages {
  std::vector<std::string> messages;
  int ends = 0;
};

// Installs a listener on `call`, and returns the record that the listener fills.
inline std::shared_ptr<ReceivedMessages> ListenTo(const PeerCallRef& call) {
  auto received = std::make_shared<ReceivedMessages>();
  call->Listen({[received](std::vector<std::string> messages) {
                  EXPECT_EQ(received->ends, 0);
                  for (std::string& one : messages) received->messages.push_back(std::move(one));
                },
                [received](const absl::Status&) { ++received->ends; }});
  return received;
}

// Both ends of one peer connection. Bytes move between them only when the test forwards them.
struct PeerConnectionPair {
  // Completes a TLS handshake between the two ends.
  void HandshakeTls(const std::shared_ptr<TlsContext>& initiator_tls,
                    const std::shared_ptr<TlsContext>& acceptor_tls) {
    CHECK(initiator.own_socket.BeginTlsTo(initiator_tls, "localhost") &&
          acceptor.own_socket.BeginTls(acceptor_tls, true));
    for (bool done = false; !done; RunUntilIdle()) {
      done = initiator.own_socket.Handshake().value();
      done = acceptor.own_socket.Handshake().value() && done;
    }
  }
  // Forwards bytes once in each direction, and runs the receiver. Returns false if nothing
  // happened.
  bool Step() {
    bool moved = false;
    for (const auto& [from, to] :
         {std::pair(&initiator, &acceptor), std::pair(&acceptor, &initiator)}) {
      moved = from->ForwardTo(*to, SIZE_MAX) || moved;
      moved = to->Run() || moved;
    }
    return moved;
  }
  // Steps until both ends are idle. No time passes, so a lost wake-up cannot be hidden by the event
  // loop's periodic timeout check.
  void RunUntilIdle() {
    while (Step()) {
    }
  }
  // Advances virtual time on both ends, one timeout check at a time.
  void AdvanceTime(SteadyTime::duration time) {
    for (; time.count() > 0; time -= kSweep) {
      initiator.Run(kSweep);
      acceptor.Run(kSweep);
      RunUntilIdle();
    }
  }

  SteppedPeerConnection initiator{true};
  SteppedPeerConnection acceptor{false};
};

// Provides a TLS context for each end of a peer connection.
class PeerConnectionFixture : public TlsFixture {
 protected:
  // Returns the TLS context of a member with the certificate and key `own`. It has its own empty
  // revocation list, which is called `name`.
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

  // Starts both ends with `protocol`, which is "frames" (the members' own protocol in plaintext)
  // or "tls" (the same over TLS). The protocol handshake is still in flight when this returns.
  void Connect(PeerConnectionPair& pair, std::string_view protocol) const {
    if (protocol == "tls") pair.HandshakeTls(initiator_tls_, acceptor_tls_);
    pair.initiator.Begin();
    pair.acceptor.Begin();
  }

  const test::Credentials caller_ = ca_.Server("caller");
  const std::shared_ptr<TlsContext> initiator_tls_ = MemberContext(caller_, "dialing");
  const std::shared_ptr<TlsContext> acceptor_tls_ = MemberContext(server_, "accepting");
};

// Names each instance of a parameterized test after its protocol.
inline std::string NameOfProtocol(const testing::TestParamInfo<std::string>& info) {
  return info.param;
}

}  // namespace holdfast::server
