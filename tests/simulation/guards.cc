// A step in which an editor makes large and small changes to the keys under /table/, approves some,
// and reverts others. The table's mirror must reject what GuardModel rejects (G9), and nothing else
// (G11).
#include <algorithm>
#include <deque>
#include <utility>

#include "ctl/common/exit_code.h"
#include "holdfast/client.h"
#include "tests/simulation/data_clients.h"
#include "tests/simulation/guard_model.h"
#include "tests/simulation/steps.h"
#include "tests/simulation/values.h"

namespace holdfast::simulation {
namespace {

constexpr char kTable[] = "/table/";
// The reader opens this key as a Live value, so its parser checks it instead of the validator.
constexpr char kParsedKey[] = "/table/a/parsed";
constexpr int kKeysPerHalf = 20;
constexpr size_t kValueBytes = 300;
constexpr size_t kTableBytesMax = size_t{100} << 10;
constexpr absl::Duration kPoll = absl::Milliseconds(200);
// The manual says about two seconds for an approval, and one second for a validator's retry.
constexpr absl::Duration kArrivalTime = absl::Seconds(4);

const State kGuardRejects("a guard holds back a change of the table");
const State kApprovalArrives("an approval lets a change of the table pass");
const State kValidatorOverruns("a validator exceeds its time limit");

// The state that the editor and the reader share.
struct Table {
  GuardModel model = {.prefix = kTable};
  // A snapshot that the mirror has served and the model has not evaluated yet, with its time. The
  // first snapshot of a process comes from its disk cache, and is not evaluated.
  struct Change {
    ServedSnapshot set;
    Moment at;
    bool is_first = false;
  };
  std::deque<Change> changes;
  Values serving;
  Moment loaded_at;
  Moment validating_until;
  bool is_stopped = false;
  Moment live_since = kNever;
};

class TableReader {
 public:
  TableReader(World& world, Table& table, Dice dice) : world_(world), table_(table), dice_(dice) {}

  void Run() {
    for (;; Sleep(kPoll)) {
      if (!table_.is_stopped) Serve();
    }
  }

 private:
  void Serve() {
    ClientOptions options = world_.LibraryOptions();
    options.prefixes = {{kTable, Policy::FailStatic()
                                     .Probation(probation_)
                                     .HoldIfDeletes(table_.model.deleted_share_max)
                                     .HoldIfGrows(table_.model.growth_max)
                                     .Validate(std::bind_front(&TableReader::Validate, this))}};
    has_parser_ = false;
    ++starts_;
    auto client = Client::Open(options);
    if (!client.ok()) return;
    const auto live = (*client)->Open<int>(kParsedKey, [](std::string_view value) {
      return IsHarmful(value) ? absl::StatusOr<int>(absl::InvalidArgumentError("no number")) : 0;
    });
    has_parser_ = live.ok();
    mirror_ = (*client)->mirror(kTable);
    mirror_->OnChange(
        [this, is_first = true](const MirrorSnapshot&, const MirrorSnapshot& after) mutable {
          Record(after, std::exchange(is_first, false));
        });
    for (uint64_t loads = 0; !table_.is_stopped; Sleep(kPoll)) {
      if (std::exchange(loads, mirror_->status().loads) != loads) table_.loaded_at = Now();
      table_.live_since =
          mirror_->status().link == Link::kLive ? std::min(table_.live_since, Now()) : kNever;
    }
    table_.live_since = kNever;
    mirror_ = nullptr;
  }

  absl::Status Validate(const MirrorSnapshot&, const MirrorSnapshot& after) {
    const bool is_valid = std::ranges::none_of(after.Entries(), [this](const Entry& entry) {
      return IsHarmful(entry.value) && (entry.key != kParsedKey || !has_parser_);
    });
    if (mirror_ != nullptr && Now() > table_.validating_until + kArrivalTime && dice_.OneIn(10))
      Overrun();
    return is_valid ? absl::OkStatus() : absl::InvalidArgumentError("a value is invalid");
  }

  void Overrun() {
    kValidatorOverruns.Reach();
    table_.validating_until = Now() + absl::Seconds(1);
    const int start = starts_;
    Sleep(absl::Seconds(1));
    if (mirror_ == nullptr || start != starts_) return;
    Judge<"G15/overrun-is-not-reported">().Expect(mirror_->status().refused_revision != 0,
                                                  "a validator was hanging");
  }

  void Record(const MirrorSnapshot& snapshot, bool is_first) {
    table_.serving.clear();
    for (const Entry& entry : snapshot.Entries()) {
      table_.serving[entry.key] = AbbreviateValue(entry.value);
      Judge<"G5/rejected-data-is-served">().Expect(!IsHarmful(entry.value), "{}", entry.key);
    }
    LogStory("serves {} keys with {} bytes", snapshot.size(), snapshot.bytes());
    table_.changes.push_back(
        {.set = {.values = table_.serving,
                 .revision = static_cast<int64_t>(snapshot.revision()),
                 .may_be_past_probation = is_first || probation_ == absl::ZeroDuration()},
         .at = Now(),
         .is_first = is_first});
  }

  World& world_;
  Table& table_;
  Dice dice_;
  const absl::Duration probation_ = absl::Hours(dice_.Pick({0, 0, 1}));
  Mirror* mirror_ = nullptr;
  bool has_parser_ = false;
  int starts_ = 0;
};

class TableEditor {
 public:
  TableEditor(World& world, Table& table, Dice dice) : world_(world), table_(table), dice_(dice) {}

  void Run() {
    Values first = {{kParsedKey, NewValue("row", kValueBytes)}};
    for (int i = 0; i < kKeysPerHalf + kKeysPerHalf / 2; ++i)
      first[RandomKey("")] = NewValue("row", kValueBytes);
    if (!Write(first)) return;
    StartProcess(host_, host_->name, [&world = world_, &table = table_, own = dice_.Fork()] {
      TableReader(world, table, own).Run();
      return 0;
    });
    for (const Moment until = Now() + world_.settings.length; Now() < until;) {
      AwaitMirror();
      for (uint64_t count = 1 + dice_.Below(3); count > 0; --count) DoRandomAction();
    }
    while (world_.recovering || !world_.IsHealthy(Now(), Now())) Sleep(kWatchLag);
    AwaitMirror();
    Accept(kTable);
    AwaitMirror();
  }

 private:
  const Timeline& timeline() const { return world_.cluster.store().timeline; }
  Values Stored() const { return timeline().ValuesAt(kTable, timeline().last()); }

  std::string RandomKey(const std::string& half) {
    return fmt::format("{}{}/k{}", kTable, half.empty() ? dice_.Pick({"a", "b"}) : half,
                       dice_.Below(kKeysPerHalf));
  }

  std::string NewValue(std::string_view label, size_t bytes) {
    const std::string value = world_.NewValue(label) + std::string(bytes, '.');
    table_.model.sizes[AbbreviateValue(value)] = value.size();
    full_values_[AbbreviateValue(value)] = value;
    return AbbreviateValue(value);
  }

  // Updates the model if the store has changed, because approvals apply only in their own store. An
  // approval with an unknown outcome ends the checks.
  void FollowStore() {
    if (std::exchange(store_, world_.cluster.store().number) == store_) return;
    has_old_approvals_ |= !table_.model.approvals.empty();
    table_.model.approvals.clear();
    // Reverted disks keep the incarnation, and some of its approvals.
    is_certain_ = world_.cluster.store().rank == store_;
  }

  // Runs `change`, which returns whether its outcome is known. Returns true if the outcome is known
  // and the timeline has caught up with it.
  bool Change(const std::function<bool()>& change) {
    const auto probe = RequestFor<etcdserverpb::RangeRequest>("/started");
    if (!Connect().Range(probe).ok()) {
      Sleep(kWatchLag);
      return false;
    }
    FollowStore();
    const bool is_known = change();
    const int store = store_;
    const auto read = Connect().Range(probe);
    for (int i = 0; i < 100 && timeline().last() < read->header().revision(); ++i)
      Sleep(kPoll / 10);
    FollowStore();
    const bool is_seen = is_known && read.ok() && timeline().last() >= read->header().revision();
    is_certain_ = is_certain_ && (is_seen || store != store_);
    return is_seen;
  }

  EtcdClient& Connect() { return *PickMember(world_, endpoints_, dice_).client; }

  bool Write(const Values& values) {
    etcdserverpb::TxnRequest transaction;
    const Values stored = Stored();
    for (const auto& [key, value] : stored) {
      if (!values.contains(key))
        transaction.add_success()->mutable_request_delete_range()->set_key(key);
    }
    for (const auto& [key, value] : values) {
      if (stored.contains(key) && stored.at(key) == value) continue;
      etcdserverpb::PutRequest& put = *transaction.add_success()->mutable_request_put();
      put.set_key(key);
      put.set_value(full_values_.at(value));
    }
    LogStory("writes a table of {} keys with {} bytes", values.size(),
             table_.model.BytesOf(values));
    return Change([&] { return Connect().Txn(transaction).ok(); });
  }

  void Edit() {
    Values values = Stored();
    const std::vector<ServedSnapshot>& served = table_.model.served;
    const std::string half = dice_.Pick({"a", "b", ""});
    const size_t bytes = table_.model.BytesOf(values);
    const uint64_t count = dice_.Pick({2, 12, 40});
    switch (bytes > kTableBytesMax ? 0 : dice_.Below(8)) {
      case 0:
        if (!served.empty()) values = served[dice_.Below(served.size())].values;
        break;
      case 1:
        values =
            served.size() > 1 && dice_.OneIn(2) ? served[served.size() - 2].values : table_.serving;
        break;
      case 2:
      case 3:
        for (uint64_t i = 0; i < count; ++i) values.erase(RandomKey(half));
        break;
      case 4:
        for (uint64_t i = 0; i < count; ++i) values[RandomKey(half)] = NewValue("row", kValueBytes);
        break;
      case 5:
        std::erase_if(values, [](const auto& entry) { return IsHarmful(entry.second); });
        values.try_emplace(kParsedKey, NewValue("row", kValueBytes));
        if (dice_.OneIn(2))
          values[dice_.OneIn(2) ? kParsedKey : RandomKey(half)] = NewValue("invalid", 0);
        break;
      default:
        values[RandomKey(half)] = NewValue("row", bytes * dice_.Pick({8, 12, 25}) / 10);
    }
    if (!values.empty() && values != Stored()) Write(values);
  }

  void Accept(const std::string& prefix) {
    if (Change([&] { return world_.Run({"accept", prefix}).ok(); }))
      table_.model.approvals.push_back({.prefix = prefix, .last = timeline().last()});
  }

  // Runs `rollback` or `undo`. These commands approve their own writes.
  void Revert() {
    const int64_t before = timeline().last();
    std::vector<int64_t> revisions;
    for (const Version* change = timeline().NextChange(kTable, 0); change != nullptr;
         change = timeline().NextChange(kTable, change->revision)) {
      revisions.push_back(change->revision);
    }
    if (revisions.size() < 2) return;
    Change([&] {
      const CommandResult result =
          dice_.OneIn(3) ? world_.Run({"rollback", kTable, "--to",
                                       std::to_string(dice_.Pick(revisions)), "--yes"})
                         : world_.Run({"undo", std::to_string(revisions.back()), kTable, "--yes"});
      return result.exit_code != ctl::kMaybeCommitted;
    });
    if (const Version* const own = timeline().NextChange(kTable, before))
      table_.model.approvals.push_back(
          {.prefix = kTable, .first = own->revision, .last = own->revision});
  }

  // Stops or disconnects the reader during some changes. After a compaction, it needs a full sync.
  void EditWhileReaderIsOffline() {
    const bool stops = dice_.OneIn(2);
    LogStory("{} {}", stops ? "stops" : "cuts off", host_->name);
    table_.is_stopped = stops;
    for (Approval& approval : table_.model.approvals)
      approval.is_received = approval.is_received && !stops;
    const auto cut = [this](bool is_cut) {
      for (const Member& member : world_.cluster.machines()) SetLinkCut(member.host, host_, is_cut);
    };
    cut(!stops);
    Sleep(2 * kPoll);
    for (uint64_t count = dice_.Below(3); count > 0; --count) Edit();
    if (!dice_.OneIn(3)) {
      const Periods::Scope compaction(world_.compactions);
      world_.Run({"put", "/edited", "yes"});
      world_.Run({"compact", "--all"});
    }
    if (!stops) ResetConnections(host_);
    cut(false);
    table_.is_stopped = false;
    Sleep(kArrivalTime);
  }

  void DoRandomAction() {
    switch (dice_.Below(12)) {
      case 0:
        return EditWhileReaderIsOffline();
      case 1:
        return Revert();
      case 2:
      case 3:
      case 4:
        return Accept(dice_.Pick({kTable, "/tab", "/table/a/", "/table/b/"}));
      default:
        return Edit();
    }
  }

  GuardVerdict Evaluate(int64_t revision) const {
    return table_.model.Evaluate(timeline(), revision,
                                 timeline().RevisionAt(table_.loaded_at + kWatchLag));
  }

  void CheckServedChanges() {
    for (; !table_.changes.empty(); table_.changes.pop_front()) {
      const Table::Change& change = table_.changes.front();
      // After a change of the store, an old approval covers everything that the full sync has
      // delivered.
      const bool follows_other_store =
          std::exchange(changed_at_, change.at) < world_.cluster.store().began_at &&
          (has_old_approvals_ || !table_.model.approvals.empty());
      const bool is_known = is_certain_ && !change.is_first && !follows_other_store &&
                            change.at > world_.cluster.store().began_at + kWatchLag &&
                            timeline().Knows(change.set.revision) &&
                            timeline().ValuesAt(kTable, change.set.revision) == change.set.values;
      Judge<"G9/guard-lets-change-pass">()
          .Unless(change.is_first, "a first read has nothing to be compared with")
          .Unless(follows_other_store, kBetweenStores)
          .Unless(!is_known, kHistoryUnknown)
          .Expect(is_known && Evaluate(change.set.revision).may_pass, "{} served revision {} at {}",
                  host_->name, change.set.revision, SecondsText(change.at));
      table_.model.served.push_back(change.set);
    }
  }

  // Waits until the mirror serves the stored table, or has had enough time to do so.
  void AwaitMirror() {
    const Moment began = Now();
    const bool was_behind = table_.serving != Stored();
    do {
      Sleep(kPoll);
    } while (table_.serving != Stored() &&
             Now() < std::max(began, table_.validating_until) + kArrivalTime);
    FollowStore();
    CheckServedChanges();
    const Values stored = Stored();
    if (table_.serving == stored) {
      if (was_behind && !table_.model.approvals.empty()) kApprovalArrives.Reach();
      return;
    }
    const Case hold =
        Judge<"G11/guard-holds-without-cause">()
            .Unless(!is_certain_, kHistoryUnknown)
            .Unless(table_.live_since > began || !world_.IsHealthy(began, Now()), kDuringFault)
            .Unless(std::ranges::any_of(stored,
                                        [](const auto& entry) { return IsHarmful(entry.second); }),
                    "its validator rejects the stored data");
    hold.Expect(hold.excused() || !Evaluate(timeline().last()).must_pass,
                "{} does not serve revision {}", host_->name, timeline().last());
    if (hold.excused()) return;
    kGuardRejects.Reach();
    for (Approval& approval : table_.model.approvals)
      approval.is_received = approval.is_received ||
                             approval.last >= timeline().RevisionAt(table_.loaded_at + kWatchLag);
  }

  World& world_;
  Table& table_;
  Dice dice_;
  Host* const host_ = world_.AddClientHost("table-reader", dice_);
  const std::vector<Endpoint> endpoints_ = OpenEndpoints(world_, world_.RootUser());
  std::map<std::string, std::string> full_values_;
  int store_ = 0;
  bool is_certain_ = true;
  bool has_old_approvals_ = false;  // A replaced store that still runs may send them to the reader.
  Moment changed_at_;
};

}  // namespace

void EditTable(World& world, Dice dice) {
  // This is static because the reader outlives the step. A plan has this step only once.
  static Table table;
  table.model.deleted_share_max = dice.Pick({0.2, 0.3, 0.5});
  table.model.growth_max = dice.Pick({1.5, 2.0, 3.0});
  TableEditor(world, table, dice).Run();
}

}  // namespace holdfast::simulation
