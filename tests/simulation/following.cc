// A step in which a service outlives the only member that it was told of. It must follow the other
// members (G17), and must not take the next owner of that address for its cluster (G18).
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "holdfast/client.h"
#include "tests/simulation/lone_member.h"
#include "tests/simulation/steps.h"

namespace holdfast::simulation {
namespace {

constexpr char kNews[] = "/news/";
constexpr char kHeadline[] = "/news/headline";
constexpr char kReceipts[] = "/receipts/";
// The manual gives a client this long to learn of a new member.
constexpr absl::Duration kLearningTime = absl::Seconds(30);

// A process whose only endpoint is that of `member`. It reads kHeadline from its mirror and writes
// a receipt, once a second for as long as this object exists.
class Subscriber {
 public:
  Subscriber(World& world, Host* host, const Member* member)
      : process_(StartProcess(host, host->name,
                              [this, &world, member] { return Run(world, member); })) {}
  ~Subscriber() {
    stops_ = true;
    while (process_->alive()) Sleep(absl::Seconds(1));
  }
  Subscriber(const Subscriber&) = delete;
  Subscriber& operator=(const Subscriber&) = delete;

  const std::vector<std::string>& headlines() const { return headlines_; }
  bool HasReadAndWritten(const std::string& headline) const { return receipt_ == headline; }

 private:
  int Run(World& world, const Member* member) {
    ClientOptions options = world.LibraryOptions();
    options.endpoints = {member->Address()};
    options.prefixes = {{kNews}};
    const auto client = Client::Open(options);
    for (; client.ok() && !stops_; Sleep(absl::Seconds(1))) {
      const auto read = (*client)->mirror(kNews)->Get(kHeadline);
      if (!read.ok()) continue;
      const std::string headline = read->value.value_or(Entry()).value;
      headlines_.push_back(headline);
      if ((*client)->Put(kReceipts + ThisProcess()->host->name, headline).ok()) receipt_ = headline;
    }
    return 0;
  }

  bool stops_ = false;
  std::vector<std::string> headlines_;
  std::string receipt_;
  const Process* const process_;
};

std::string PublishHeadline(World& world) {
  const std::string headline = world.NewValue("headline");
  world.Require("a headline", [&] { return world.Run({"put", kHeadline, headline}).ok(); });
  return headline;
}

void AwaitHeadline(World& world, const Subscriber& subscriber, const std::string& headline) {
  if (!world.Await(Judge<"G17/mirror-stays-behind">(), "a subscriber's receipt of " + headline,
                   [&] { return subscriber.HasReadAndWritten(headline); }))
    CheckAndExit(world);
}

void CheckRestart(World& world, Host* host, const Member* told_of) {
  const std::string headline = PublishHeadline(world);
  const Subscriber restarted(world, host, told_of);
  AwaitHeadline(world, restarted, headline);
  Judge<"G17/read-is-outdated">().Expect(restarted.headlines().front() == headline,
                                         "{} began with {}", host->name,
                                         restarted.headlines().front());
  Judge<"G18/other-cluster-supplies-data">().Expect(
      !std::ranges::contains(restarted.headlines(), "staging"), "{} has read staging's data",
      host->name);
}

}  // namespace

void OutliveEndpoint(World& world, Dice dice) {
  const std::vector<Member*> founders = world.cluster.Members();
  std::string headline = PublishHeadline(world);
  // It is not known yet which machine will be lost.
  std::vector<Host*> hosts;
  std::vector<std::unique_ptr<Subscriber>> subscribers;
  for (const Member* const founder : founders) {
    hosts.push_back(world.AddClientHost("subscriber", dice));
    subscribers.push_back(std::make_unique<Subscriber>(world, hosts.back(), founder));
    AwaitHeadline(world, *subscribers.back(), headline);
  }
  ReplaceMachine(world, dice.Fork());
  Sleep(kLearningTime);
  const Member* const lost = world.cluster.FindSpare();
  const auto index = static_cast<size_t>(std::ranges::find(founders, lost) - founders.begin());
  Host* const host = hosts.at(index);
  std::unique_ptr<Subscriber> subscriber = std::move(subscribers[index]);
  subscribers.clear();

  const OperatorLock lock(world.recovering);
  const auto set_cut = [host](const Member* member, bool is_cut) {
    SetLinkCut(member->host, host, is_cut);
    SetLinkCut(host, member->host, is_cut);
  };
  LogStory("lets {} reach only the new member", host->name);
  for (const Member* const founder : founders) set_cut(founder, /*is_cut=*/true);
  AwaitHeadline(world, *subscriber, PublishHeadline(world));
  subscriber.reset();
  CheckRestart(world, host, lost);

  LogStory("gives the address of {} to a staging cluster", lost->name());
  for (const Member* const founder : founders) set_cut(founder, /*is_cut=*/false);
  LoneMember staging(world, lost->host);
  staging.Start();
  staging.Run({"put", kHeadline, "staging"});
  CheckRestart(world, host, lost);
  Judge<"G18/other-cluster-gets-writes">().Expect(staging.Read(kReceipts).empty(),
                                                  "staging has a receipt");
}

}  // namespace holdfast::simulation
