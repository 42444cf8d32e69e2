// Two stepped ends with a relay between them, and what the tests of links share besides.
#pragma once

#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "tests/link/stepped_link.h"
#include "tests/tls/tls_fixture.h"
#include "wire/link/limits.h"

namespace holdfast::server {

inline constexpr absl::Duration kNoDeadline = absl::InfiniteDuration();
inline constexpr auto kSweep = EventLoop::kSweepInterval;

// Never blocks.
inline std::string Outcome(const LinkCallRef& call) {
  return call->over() ? call->Wait().ToString(absl::StatusToStringMode::kWithNoExtraData) : "open";
}

struct Told {
  std::vector<std::string> messages;
  int ends = 0;
};

inline std::shared_ptr<Told> ListenTo(const LinkCallRef& call) {
  auto told = std::make_shared<Told>();
  call->Listen({[told](std::vector<std::string> messages) {
                  EXPECT_EQ(told->ends, 0);
                  for (std::string& one : messages) told->messages.push_back(std::move(one));
                },
                [told](const absl::Status&) { ++told->ends; }});
  return told;
}

struct LinkPair {
  void Secure(const std::shared_ptr<TlsContext>& dialing,
              const std::shared_ptr<TlsContext>& accepting) {
    CHECK(dialer.near.BeginTlsTo(dialing, "localhost") && acceptor.near.BeginTls(accepting, true));
    for (bool done = false; !done; Settle()) {
      done = dialer.near.Handshake().value();
      done = acceptor.near.Handshake().value() && done;
    }
  }
  bool Step() {
    bool moved = false;
    for (const auto& [from, to] : {std::pair(&dialer, &acceptor), std::pair(&acceptor, &dialer)}) {
      moved = from->CarryTo(*to, SIZE_MAX) || moved;
      moved = to->Run() || moved;
    }
    return moved;
  }
  // No time passes, so no sweep makes up for a wake-up that was lost.
  void Settle() {
    while (Step()) {
    }
  }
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

class LinkFixture : public TlsFixture {
 protected:
  // With a revocation list of its own, of the same name.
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

  // The greetings are still on their way afterwards.
  void Connect(LinkPair& pair, std::string_view protocol) const {
    if (protocol == "tls") pair.Secure(dialing_, accepting_);
    pair.dialer.Begin();
    pair.acceptor.Begin();
    // An offer that it does not know makes the acceptor answer as an older release does.
    if (protocol == "grpc") pair.dialer.CarryTo(pair.acceptor, SIZE_MAX, kLinkOffer.size() * 8 - 1);
  }

  const test::Credentials caller_ = ca_.Server("caller");
  const std::shared_ptr<TlsContext> dialing_ = MemberContext(caller_, "dialing");
  const std::shared_ptr<TlsContext> accepting_ = MemberContext(server_, "accepting");
};

inline std::string NameOfProtocol(const testing::TestParamInfo<std::string>& info) {
  return info.param;
}

}  // namespace holdfast::server
