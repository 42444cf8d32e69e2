// Makes random calls from both ends of a peer connection, in virtual time, over a network that
// delays, disconnects and corrupts. HOLDFAST_SEED replays one run, and HOLDFAST_SEEDS sets the
// number of runs.
#include <fmt/format.h>

#include <array>
#include <cstdlib>
#include <map>
#include <random>

#include "tests/link/peer_connection_fixture.h"

namespace holdfast::server {
namespace {

constexpr size_t kLongestMessage = LinkLimits::kWindowBytes * 5 / 4;

// Returns fixed random bytes. Every message is a substring of them.
std::string_view Noise() {
  static const std::vector<uint64_t> words = [] {
    std::vector<uint64_t> all(kLongestMessage / 4);
    std::ranges::generate(all, std::mt19937_64());
    return all;
  }();
  return {reinterpret_cast<const char*>(words.data()), words.size() * sizeof(uint64_t)};
}

class Schedule {
 public:
  Schedule(uint64_t seed, LinkPair* pair, bool grpc) : random_(seed), pair_(*pair), grpc_(grpc) {}

  void Run() {
    constexpr size_t kSteps = 600;
    const size_t fault_at = Below(2) == 0 ? Below(Below(4) == 0 ? 30 : kSteps) : kSteps;
    for (size_t step = 0; step < kSteps; ++step) {
      if (step == fault_at) Fault();
      Step();
      Meet();
    }
    Drain();
    for (auto& [timeout, talk] : talks_) {
      SCOPED_TRACE(absl::FormatDuration(timeout));
      Judge(talk);
    }
    EXPECT_EQ(pair_.acceptor.common.strangers_bytes, 0);
  }

 private:
  struct Party {
    LinkCallRef call;
    std::vector<std::string_view> wrote;
    std::shared_ptr<Told> told;  // Null until this end starts to read.
    bool finished = false;
  };
  struct Talk {
    Party caller;
    Party callee;
    absl::Status answer;
    bool cancelled = false;
    bool heard_out = false;  // The callee finished after the caller.
  };

  size_t Below(size_t end) { return random_() % end; }
  SteppedLink& End(size_t which) { return which == 0 ? pair_.dialer : pair_.acceptor; }

  void Step() {
    const size_t end = Below(2);
    const size_t what = Below(100);
    if (what < 35) {
      if (!mute_[end]) End(end).CarryTo(End(1 - end), 1 + Below(size_t{4} << Below(18)));
    } else if (what < 55) {
      End(end).loop->Turn();
    } else if (what < 58) {
      // Unless a fault was injected, no delay may be long enough to time the connection out.
      if (faulty_ || ++sweeps_[end] < kTestKeepalive / kSweep) End(end).loop->Turn(kSweep);
    } else if (what < 59) {
      Settle();
    } else if (what < 62 || talks_.empty()) {
      Open(grpc_ ? 0 : end);
    } else {
      Talk& talk = std::next(talks_.begin(), Below(talks_.size()))->second;
      Act(talk, end == 0 ? talk.caller : talk.callee);
    }
  }

  void Open(size_t end) {
    // Before the handshake, the acceptor cannot have identified a member to call.
    if (end == 1 && End(end).link->facts().protocol.empty()) return;
    const auto timeout = absl::Milliseconds((Below(5) == 0 ? 200 : 1'000'000) + talks_.size());
    Talk& talk = talks_[timeout];
    talk.caller.call = End(end).link->Open(kLargeMethod, timeout);
    if (Below(4) == 0) talk.answer = absl::NotFoundError(Below(2) == 0 ? "" : " 100% ü ");
  }

  void Act(Talk& talk, Party& party) {
    if (party.call == nullptr) return;
    const size_t what = Below(100);
    if (what < 2 && !party.call->over()) {
      talk.cancelled = true;
      party.call->Cancel(absl::CancelledError("enough"));
    } else if (what < 7) {
      Finish(talk, party);
    } else if (what < 20) {
      Listen(party);
    } else if (!party.finished) {
      const size_t size = Below(Below(50) == 0 ? kLongestMessage : size_t{1} << Below(18));
      party.wrote.push_back(Noise().substr(Below(kLongestMessage), size));
      party.call->Write(std::string(party.wrote.back()));
    }
  }

  static void Finish(const Talk& talk, Party& party) {
    party.finished = true;
    if (party.call != nullptr) party.call->Finish(talk.answer);
  }
  static void Listen(Party& party) {
    if (party.call != nullptr && party.told == nullptr) party.told = ListenTo(party.call);
  }

  void Fault() {
    const size_t end = Below(2);
    faulty_ = true;
    // Bytes are not corrupted under gRPC, which has no checksums.
    const size_t what = Below(grpc_ ? 4 : 7);
    if (what == 0) End(end).far = Socket();
    if (what == 1) End(end).link->Close("closed");
    if (what == 2) mute_[end] = true;
    if (what == 3) mute_ = {true, true};
    if (what < 4) return;
    // Corrupts a byte only after the handshake. A corrupt protocol offer would not be a fault,
    // because it may just select gRPC.
    faulty_ = !pair_.acceptor.link->facts().protocol.empty() &&
              End(end).CarryTo(End(1 - end), 1, Below(8));
  }

  // Pairs the calls that have arrived with their callers. Each call has a unique timeout, which
  // identifies it.
  void Meet() {
    for (const size_t end : {0, 1}) {
      for (const LinkCallRef& call : std::exchange(End(end).served, {})) {
        EXPECT_EQ(std::exchange(talks_.at(call->timeout()).callee.call, call), nullptr);
      }
    }
  }

  void Settle() {
    if (!mute_[0] && !mute_[1]) pair_.Settle();
    for (const size_t end : {0, 1}) {
      while (!mute_[end] && End(end).CarryTo(End(1 - end), SIZE_MAX)) End(1 - end).Run();
      End(end).Run();
    }
    Meet();
  }

  void Drain() {
    for (auto& [timeout, talk] : talks_) Finish(talk, talk.caller);
    Settle();
    for (int sweep = 0; faulty_ && sweep <= 5 * kTestKeepalive / kSweep; ++sweep) {
      for (const size_t end : {0, 1}) End(end).Run(kSweep);
      Settle();
    }
    for (auto& [timeout, talk] : talks_) {
      Listen(talk.caller);
      Listen(talk.callee);
    }
    Settle();
    for (auto& [timeout, talk] : talks_) {
      talk.heard_out = !talk.callee.finished;
      Finish(talk, talk.callee);
    }
    Settle();
    // A gRPC client without an open call is not pinged, so only the idle timeout closes its
    // connection.
    if (faulty_ && grpc_ && pair_.acceptor.link->facts().idle)
      pair_.acceptor.Run(LinkLimits::kIdleAccepted);
    for (const size_t end : {0, 1}) EXPECT_EQ(End(end).closed(), faulty_);
  }

  static void JudgeReader(const Party& reader, const Party& writer, bool whole) {
    ASSERT_NE(reader.told, nullptr);
    EXPECT_EQ(reader.told->ends, 1);
    const std::vector<std::string>& heard = reader.told->messages;
    ASSERT_LE(heard.size(), writer.wrote.size());
    EXPECT_TRUE(std::equal(heard.begin(), heard.end(), writer.wrote.begin()));
    EXPECT_TRUE(!whole || heard.size() == writer.wrote.size());
  }

  void Judge(const Talk& talk) const {
    LinkCall& call = *talk.caller.call;
    ASSERT_TRUE(call.over());
    const absl::Status status = call.Wait();
    const bool answered = status == talk.answer;
    EXPECT_TRUE(answered || (absl::IsCancelled(status) && talk.cancelled) ||
                (absl::IsUnavailable(status) && faulty_) ||
                (absl::IsDeadlineExceeded(status) && call.timeout() < absl::Seconds(1)))
        << status;
    JudgeReader(talk.caller, talk.callee, answered);
    if (talk.callee.call == nullptr && !answered) return;
    EXPECT_TRUE(call.sent());  // Peers N5.
    JudgeReader(talk.callee, talk.caller, answered && talk.heard_out);
  }

  std::mt19937_64 random_;
  LinkPair& pair_;
  const bool grpc_;
  std::map<absl::Duration, Talk> talks_;
  bool faulty_ = false;
  std::array<bool, 2> mute_ = {};
  std::array<int, 2> sweeps_ = {};
};

class LinkSimulation : public LinkFixture, public testing::WithParamInterface<std::string> {};

TEST_P(LinkSimulation, EveryCallEndsOnceAndBringsWhatWasWritten) {
  const char* const one = std::getenv("HOLDFAST_SEED");
  const char* const many = std::getenv("HOLDFAST_SEEDS");
  const uint64_t first = one != nullptr ? std::stoull(one) : 1;
  const uint64_t count = many != nullptr ? std::stoull(many) : one != nullptr ? 1 : 100;
  fmt::print("{} seeds from HOLDFAST_SEED={}\n", count, first);
  for (uint64_t seed = first; seed - first < count && !HasFailure(); ++seed) {
    SCOPED_TRACE(fmt::format("HOLDFAST_SEED={}", seed));
    std::array<std::weak_ptr<PeerLink>, 2> links;
    {
      LinkPair pair;
      links = {pair.dialer.link, pair.acceptor.link};
      Connect(pair, GetParam());
      Schedule(seed, &pair, GetParam() == "grpc").Run();
    }
    EXPECT_TRUE(links[0].expired() && links[1].expired());
  }
}

INSTANTIATE_TEST_SUITE_P(, LinkSimulation, testing::Values("frames", "grpc", "tls"),
                         NameOfProtocol);

}  // namespace
}  // namespace holdfast::server
