// Plain etcd clients of an agent, which read once and then only apply the events of a watch (G3).
#include <fmt/ranges.h>

#include <algorithm>
#include <optional>
#include <utility>

#include "tests/simulation/data_clients.h"
#include "tests/simulation/steps.h"

namespace holdfast::simulation {
namespace {

const State kFollowerGetsOverride("a watch at the agent gets an override");
const State kFollowerOutlivesAgent("a watch resumes at another process of the agent");

// A watch that has been open for this long has what the agent served when it began.
constexpr absl::Duration kFollowingTime = absl::Seconds(2);
constexpr uint64_t kFollowedKeys = 5;

class Follower {
 public:
  Follower(World* world, std::string range, bool resumes_after_header)
      : world_(*world),
        endpoint_(OpenEndpoints(world_, world_.RootUser()).back()),
        range_(std::move(range)),
        resumes_after_header_(resumes_after_header) {}

  // Runs for as long as the process. `agreed_at` is set whenever it has what a read returns.
  void Run(Dice& dice, Moment* agreed_at) {
    std::optional<Listing> before;
    while (!(before = Read())) Sleep(absl::Seconds(1));
    values_ = before->values;
    next_ = before->revision + 1;
    for (int doubts = 0;;) {
      const bool is_whole = WatchFor(kFollowingTime + dice.Seconds(0, 3));
      const std::optional<Listing> after = Read();
      // An override that comes and goes between two reads could explain one difference.
      const bool is_stable = is_whole && after.has_value() && before == after;
      doubts = is_stable && values_ != after->values ? doubts + 1 : 0;
      if (is_stable && doubts != 1) {
        Judge<"G3/follower-differs-from-read">().Expect(
            doubts == 0, "the watch of {} has led to {}, but a read returns {}", range_, values_,
            after->values);
        *agreed_at = Now();
      }
      before = after;
      if (is_whole && dice.OneIn(2)) continue;
      Sleep(dice.Seconds(0.1, dice.OneIn(8) ? 20 : 1));
    }
  }

 private:
  struct Listing {
    std::map<std::string, std::string> values;
    int64_t revision = 0;
    int64_t newest_change = 0;

    bool operator==(const Listing& other) const {
      return values == other.values && newest_change == other.newest_change;
    }
  };

  // Returns nullopt unless the agent's mirror responds.
  std::optional<Listing> Read() const {
    auto request = RequestFor<etcdserverpb::RangeRequest>(range_);
    request.set_serializable(true);
    const auto read = endpoint_.client->Range(request);
    if (!read.ok() || !read.trailers.contains("holdfast-consistency")) return std::nullopt;
    Listing listing = {.values = {}, .revision = read->header().revision()};
    for (const mvccpb::KeyValue& record : read->kvs()) {
      listing.values[record.key()] = AbbreviateValue(record.value());
      listing.newest_change = std::max(listing.newest_change, record.mod_revision());
    }
    return listing;
  }

  // Returns true if the watch was open for all of that time.
  bool WatchFor(absl::Duration lifetime) {
    auto request = RequestFor<etcdserverpb::WatchCreateRequest>(range_);
    request.set_start_revision(next_);
    const Moment began = Now();
    const auto watch = endpoint_.client->Watch(request, lifetime);
    Moment created_at = kNever;
    for (etcdserverpb::WatchResponse response; watch->Read(&response);) {
      if (!Judge<"G3/followed-watch-ends">().Expect(!response.canceled(),
                                                    "the watch of {} from {} was cancelled: {}",
                                                    range_, next_, response.cancel_reason())) {
        return false;
      }
      if (response.created()) created_at = Now();
      Apply(response);
    }
    if (created_at != kNever &&
        std::exchange(agent_started_at_, world_.agent.started_at) < world_.agent.started_at) {
      kFollowerOutlivesAgent.Reach();
    }
    return absl::IsDeadlineExceeded(watch->Finish()) && Now() - created_at >= kFollowingTime &&
           !world_.skips.Overlap(began, Now());
  }

  void Apply(const etcdserverpb::WatchResponse& response) {
    const auto note = [this](int64_t revision) {
      Judge<"G3/followed-watch-goes-back">().Expect(
          revision >= told_, "the watch of {} got revision {} after {}", range_, revision, told_);
      told_ = revision;
    };
    for (const mvccpb::Event& event : response.events()) {
      if (event.type() == mvccpb::Event::PUT) {
        values_[event.kv().key()] = AbbreviateValue(event.kv().value());
      } else {
        values_.erase(event.kv().key());
      }
      if (event.kv().value().starts_with("override")) kFollowerGetsOverride.Reach();
      note(event.kv().mod_revision());
      next_ = told_ + 1;
    }
    // Go's client resumes after its last event, and that of Node.js after the last header.
    if (!resumes_after_header_) return;
    note(response.header().revision());
    next_ = told_ + 1;
  }

  World& world_;
  const Endpoint endpoint_;
  const std::string range_;
  const bool resumes_after_header_;
  std::map<std::string, std::string> values_;
  int64_t next_ = 0;
  int64_t told_ = 0;
  Moment agent_started_at_ = kNever;
};

std::string FollowedKey(Dice& dice) {
  return fmt::format("{}k{}", kFollowed, dice.Below(kFollowedKeys));
}

}  // namespace

void StartFollower(World& world, Dice dice, const StepOptions& options) {
  const std::string range = options.Text("range");
  StartOnAgentHost(world, "follower", dice, [&world, range](Dice own) {
    if (ThisProcess()->host != world.agent.host) return;
    AgentMachine::Follower& record = world.agent.followers.emplace_back(ThisProcess());
    Follower(&world, range, own.OneIn(2)).Run(own, &record.agreed_at);
  });
}

void ChangeFollowedKeys(World& world, Dice dice) {
  for (uint64_t count = 1 + dice.Below(6); count > 0; --count) {
    world.Run(dice.OneIn(3)
                  ? std::vector<std::string>{"del", FollowedKey(dice)}
                  : std::vector<std::string>{"put", FollowedKey(dice), world.NewValue("followed")});
    Sleep(dice.Seconds(0, 1));
  }
}

void OverrideAtAgent(World& world, Dice dice) {
  if (world.agent.host == nullptr) return;
  const std::string directory = world.agent.host->name + "/cache";
  world.Run({"cache", "override", directory, "--prefix", kFollowed, "--note=incident", "--force",
             "--put", fmt::format("{}={}", FollowedKey(dice), world.NewValue("override"))});
  Sleep(dice.Seconds(3, 15));
  if (dice.OneIn(2)) RestartAgent(world, dice.Fork());
  world.Run({"cache", "override", directory, "--prefix", kFollowed, "--clear"});
}

void SettleFollowers(World& world) {
  const Moment began = Now();
  for (const AgentMachine::Follower& follower : world.agent.followers) {
    world.Await(Judge<"G3/follower-never-agrees">(), "a watch at the agent to agree with a read",
                [&] { return !follower.process->alive() || follower.agreed_at > began; });
  }
}

}  // namespace holdfast::simulation
