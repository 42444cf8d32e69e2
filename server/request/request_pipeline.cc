#include "server/request/request_pipeline.h"

#include <array>
#include <atomic>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <utility>

#include "absl/base/thread_annotations.h"
#include "absl/container/btree_map.h"
#include "absl/synchronization/mutex.h"
#include "base/burst.h"
#include "base/check.h"
#include "base/counter.h"
#include "base/timer.h"
#include "server/apply/schema_check.h"
#include "server/request/responders.h"
#include "server/request/schema_checker.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {
namespace {

using command::v1::Command;

// The note is none of the caller's bytes, and what a member writes itself has limits of its own
// (Changes H6).
bool Fits(const Command& command, size_t payload_bytes, size_t max_bytes) {
  if (payload_bytes <= max_bytes || command.with_marks()) return true;
  if (command.note().empty()) return false;
  Command note;
  note.set_note(command.note());
  return payload_bytes - note.ByteSizeLong() <= max_bytes;
}

// Why a request that waits is given up.
enum class Verdict { kWait, kLate, kLeaderless };

// What the sweeper knows of the leader over time, to choose among etcd's three timeout texts.
class LeaderHistory {
 public:
  // `first`: nothing waited until now, so whatever changed before concerns nobody.
  void Observe(const raft::NodeStatus& status, const base::ClockSample& now, bool first) {
    if (!first && (status.leader != leader_ || status.term != term_)) changed_at_ = now;
    leader_ = status.leader;
    term_ = status.term;
  }

  absl::Status TimeoutOf(const base::ClockSample& start) const {
    if (!leader_) return ErrTimeoutDueToConnectionLost();
    if (changed_at_.has_value() && changed_at_->boot_ns >= start.boot_ns) {
      return ErrTimeoutDueToLeaderFail();
    }
    return ErrTimeout();
  }

 private:
  NodeId leader_;
  Term term_;
  std::optional<base::ClockSample> changed_at_;
};

class RequestPipelineImpl : public RequestPipeline {
 public:
  RequestPipelineImpl(base::Runtime* runtime, const Options& options)
      : runtime_(runtime), options_(options), responders_(runtime, options.responder_threads) {}

  ~RequestPipelineImpl() override { Stop(); }

  void SetNode(raft::RaftNode* node) override {
    CHECK(node != nullptr);
    CHECK(node_.exchange(node) == nullptr);
  }
  void SetSchemasOf(const KvStateMachine* machine) override {
    schemas_.emplace(runtime_, machine, options_.max_waiting);
  }
  uint64_t origin() const override { return options_.origin; }

  void Propose(Command command, Done done) override {
    ProposeOne(std::move(command), Waiter{.done = std::move(done)});
  }
  void ProposeShort(Command command, Done done) override {
    ProposeOne(std::move(command), Waiter{.done = std::move(done), .is_short = true});
  }
  void ProposeBatch(absl::Span<Command* const> commands, BatchDone done) override;
  void LinearizableRead(ReadDone done) override;
  uint64_t linearizable_reads() const override { return reads_.value(); }
  uint64_t failed_proposals() const override { return failed_.value(); }
  void FreshClaim(absl::Duration max_age, absl::Duration timeout,
                  absl::AnyInvocable<void() &&> done) override;
  void Complete(std::vector<Completion> completions) override;
  void Stop() override;

 private:
  struct Waiter {
    Done done = {};
    bool is_short = false;  // see ProposeShort
    bool is_read = false;
    base::ClockSample start = {};
  };
  // Requests by sequence, which is by age: the sweeper stops at the first that is young enough.
  struct Shard {
    absl::Mutex mutex;
    absl::btree_map<uint64_t, Waiter> waiting ABSL_GUARDED_BY(mutex);
    bool closed ABSL_GUARDED_BY(mutex) = false;
  };
  // A batch under way: sequences first, first + 1 ... one for each slot.
  struct Group {
    uint64_t first = 0;
    base::ClockSample start = {};
    BatchDone done = {};          // on the responder thread that `first` selects
    std::vector<bool> told = {};  // by slot; under groups_mutex_, as the next
    size_t left = 0;
  };
  struct GroupResults {
    std::shared_ptr<Group> group = nullptr;
    std::vector<SlotResult> results = {};
  };
  // Enough that the port's threads seldom meet the apply thread at one lock.
  static constexpr size_t kShards = 16;

  // What a thread has taken in its present burst, registered and not yet with the node. One by one,
  // each read would have a round between the members to itself.
  struct Gathered {
    static constexpr size_t kBytesMax = size_t{256} << 10;
    RequestPipelineImpl* by = nullptr;
    std::vector<uint64_t> reads;
    std::vector<uint64_t> writes;
    std::vector<std::string> payloads;  // of `writes`
    size_t bytes = 0;
  };
  // Null: this thread is in no burst.
  Gathered* Gathering();
  void ProposeGathered(Gathered* gathered);
  void AskReadIndex(std::vector<uint64_t> sequences);

  Shard& ShardOf(uint64_t sequence) { return shards_[sequence % kShards]; }
  raft::RaftNode* node() const {
    raft::RaftNode* node = node_.load(std::memory_order_acquire);
    CHECK(node != nullptr);
    return node;
  }

  // True, and the slot counts as told, if a group waits for it.
  bool TakeSlot(uint64_t sequence, GroupResults* of) ABSL_EXCLUSIVE_LOCKS_REQUIRED(groups_mutex_);
  bool Register(const std::shared_ptr<Group>& group);
  void PostGroup(GroupResults results);
  void TellAll(const std::shared_ptr<Group>& group, const absl::Status& status);
  static std::vector<SlotResult> TakeRest(Group& group, const absl::Status& status);
  // What a refusal by the node is told.
  absl::Status RefusalOf(const absl::Status& status) const;
  absl::Status GivenUp(const LeaderHistory& history, Verdict verdict,
                       const base::ClockSample& start) const {
    return verdict == Verdict::kLate ? history.TimeoutOf(start) : ErrTimeoutDueToConnectionLost();
  }

  void ProposeOne(Command command, Waiter waiter);
  // False: `payload` is incomplete, and the command needs CheckAndPropose.
  bool CheckAtOnce(const Command& command, StepBudget* budget, std::string* payload) const {
    return !schemas_.has_value() || schemas_->CheckAtOnce(command, budget, payload);
  }
  // For a registered command, single or of a batch, which keeps its sequence and its deadline.
  void CheckAndPropose(Command command);
  bool IsWaiting(uint64_t sequence);
  void Refuse(uint64_t sequence, const absl::Status& status);
  // True: the completion has brought its command back, which is checked and proposed again.
  bool CheckAgain(Completion& completion);
  // Registers a request; answers it at once, and returns false, if that can not be.
  bool Register(uint64_t sequence, Waiter waiter);
  // The request, if it still waits: whoever gets it calls its callback.
  std::optional<Waiter> Take(uint64_t sequence, bool only_short = false);
  // Apply thread. True: it was a short one or a batch of one, and is told.
  bool TellHere(Completion& completion);
  void Answer(uint64_t sequence, ApplyResult result);
  void Post(uint64_t sequence, Done done, ApplyResult result);
  // What certainly was not proposed.
  void OnRefused(uint64_t sequence, const absl::Status& status);
  absl::Status ResultOfRead(const absl::Status& index) const;

  absl::Duration Sweep();
  void SweepShards(const LeaderHistory& history, const base::ClockSample& now,
                   absl::Duration leaderless);
  void SweepGroups(const LeaderHistory& history, const base::ClockSample& now,
                   absl::Duration leaderless);
  Verdict Judge(const base::ClockSample& start, const base::ClockSample& now,
                absl::Duration leaderless) const;

  base::Runtime* const runtime_;
  const Options options_;
  std::atomic<raft::RaftNode*> node_ = nullptr;
  std::atomic<uint64_t> last_sequence_ = 0;
  base::Counter reads_;
  base::Counter failed_;
  std::atomic<size_t> waiting_ = 0;
  std::atomic<bool> stopped_ = false;
  std::array<Shard, kShards> shards_;
  absl::Mutex groups_mutex_;
  // By `first`, which is by age.
  absl::btree_map<uint64_t, std::shared_ptr<Group>> groups_ ABSL_GUARDED_BY(groups_mutex_);
  bool groups_closed_ ABSL_GUARDED_BY(groups_mutex_) = false;
  Responders responders_;
  absl::Mutex telling_here_;  // held by the apply thread while it tells a result itself
  std::optional<SchemaChecker> schemas_;

  std::optional<LeaderHistory> history_;  // The sweeper's, while it is awake.
  // False while the sweeper sleeps because nothing waits.
  std::atomic<bool> sweeping_ = false;
  std::mutex stop_mutex_;
  base::Timer sweeper_{runtime_, [this] { return Sweep(); }};  // last: it uses everything above
};

void RequestPipelineImpl::ProposeOne(Command command, Waiter waiter) {
  const uint64_t sequence = ++last_sequence_;
  command.set_origin(options_.origin);
  command.set_sequence(sequence);
  std::string payload = command.SerializeAsString();
  if (!Fits(command, payload.size(), options_.max_request_bytes)) {
    Post(sequence, std::move(waiter.done), {ErrRequestTooLarge(), nullptr});
    return;
  }
  // Text that is no UTF-8 is written and then not read back, and an entry that nobody can read
  // stops every member. Only this operation has text fields of its own.
  if (command.has_member_attributes() && !Command().ParseFromString(payload)) {
    Post(sequence, std::move(waiter.done),
         {absl::InvalidArgumentError("holdfast: name and client URLs must be UTF-8"), nullptr});
    return;
  }
  if (!Register(sequence, std::move(waiter))) return failed_.Add();
  StepBudget budget(SchemaChecker::kStepsAtOnce);
  if (!CheckAtOnce(command, &budget, &payload)) return CheckAndPropose(std::move(command));
  if (Gathered* const gathered = Gathering()) {
    if (gathered->bytes + payload.size() > Gathered::kBytesMax) ProposeGathered(gathered);
    gathered->bytes += payload.size();
    gathered->writes.push_back(sequence);
    return gathered->payloads.push_back(std::move(payload));
  }
  node()->Propose(std::move(payload),
                  [this, sequence](absl::Status status) { OnRefused(sequence, status); });
}

void RequestPipelineImpl::CheckAndPropose(Command command) {
  const uint64_t sequence = command.sequence();
  const absl::Status posted = schemas_->CheckLater(
      std::move(command), [this, sequence] { return !stopped_.load() && IsWaiting(sequence); },
      [this, sequence](std::string payload) {
        node()->Propose(std::move(payload), [this, sequence](const absl::Status& status) {
          Refuse(sequence, RefusalOf(status));
        });
      });
  if (!posted.ok()) Refuse(sequence, posted);
}

bool RequestPipelineImpl::IsWaiting(uint64_t sequence) {
  {
    Shard& shard = ShardOf(sequence);
    absl::MutexLock lock(&shard.mutex);
    if (shard.waiting.contains(sequence)) return true;
  }
  absl::MutexLock lock(&groups_mutex_);
  const auto after = groups_.upper_bound(sequence);
  if (after == groups_.begin()) return false;
  const Group& group = *std::prev(after)->second;
  return sequence - group.first < group.told.size() && !group.told[sequence - group.first];
}

void RequestPipelineImpl::Refuse(uint64_t sequence, const absl::Status& status) {
  failed_.Add();
  GroupResults refused;
  {
    absl::MutexLock lock(&groups_mutex_);
    if (TakeSlot(sequence, &refused))
      refused.results.push_back({sequence - refused.group->first, {status, nullptr}});
  }
  refused.results.empty() ? Answer(sequence, {status, nullptr}) : PostGroup(std::move(refused));
}

bool RequestPipelineImpl::CheckAgain(Completion& completion) {
  if (!IsOutdatedSchemaCheck(completion.result.status)) return false;
  const std::unique_ptr<google::protobuf::Message> returned = std::move(completion.result.response);
  auto& command = dynamic_cast<Command&>(*returned);
  // Whoever changes the schemas has made the check, and has to repeat it.
  if (!schemas_.has_value() || command.schema_check().changes_schemas()) return false;
  CheckAndPropose(std::move(command));
  return true;
}

RequestPipelineImpl::Gathered* RequestPipelineImpl::Gathering() {
  thread_local Gathered gathered;
  base::Burst* const burst = base::Burst::Current();
  if (burst == nullptr) return nullptr;
  if (gathered.by == nullptr) {
    gathered.by = this;
    burst->AtEnd([this] {
      Gathered all = std::exchange(gathered, {});
      if (!all.reads.empty()) AskReadIndex(std::move(all.reads));
      ProposeGathered(&all);
    });
  }
  return gathered.by == this ? &gathered : nullptr;
}

void RequestPipelineImpl::ProposeGathered(Gathered* gathered) {
  if (gathered->writes.empty()) return;
  gathered->bytes = 0;
  node()->ProposeMany(
      std::exchange(gathered->payloads, {}),
      [this, sequences = std::exchange(gathered->writes, {})](
          size_t payload, const absl::Status& status) { OnRefused(sequences[payload], status); });
}

void RequestPipelineImpl::ProposeBatch(absl::Span<Command* const> commands, BatchDone done) {
  if (commands.empty()) return;
  const auto group = std::make_shared<Group>();
  group->first = last_sequence_.fetch_add(commands.size()) + 1;
  group->start = runtime_->Sample();
  group->done = std::move(done);
  group->told.resize(commands.size());
  group->left = commands.size();
  if (!Register(group)) return failed_.Add(commands.size());
  // Too large ones are told apart first: what is proposed must lie close together.
  std::vector<std::string> payloads;
  std::vector<size_t> slots;  // of each payload
  payloads.reserve(commands.size());
  slots.reserve(commands.size());
  GroupResults too_large{group};
  StepBudget budget(SchemaChecker::kStepsAtOnceForBatch);
  for (size_t slot = 0; slot < commands.size(); ++slot) {
    Command& command = *commands[slot];
    command.set_origin(options_.origin);
    command.set_sequence(group->first + slot);
    CHECK(!command.has_member_attributes());  // see Propose
    std::string payload = command.SerializeAsString();
    if (Fits(command, payload.size(), options_.max_request_bytes)) {
      if (!CheckAtOnce(command, &budget, &payload)) {
        CheckAndPropose(command);
        continue;
      }
      payloads.push_back(std::move(payload));
      slots.push_back(slot);
      continue;
    }
    absl::MutexLock lock(&groups_mutex_);
    if (!TakeSlot(group->first + slot, &too_large)) continue;
    too_large.results.push_back({slot, {ErrRequestTooLarge(), nullptr}});
  }
  if (!too_large.results.empty()) PostGroup(std::move(too_large));
  if (payloads.empty()) return;
  node()->ProposeMany(std::move(payloads), [this, first = group->first, slots = std::move(slots)](
                                               size_t payload, const absl::Status& status) {
    Refuse(first + slots[payload], RefusalOf(status));
  });
}

bool RequestPipelineImpl::Register(const std::shared_ptr<Group>& group) {
  const size_t count = group->left;
  if (waiting_.fetch_add(count) + count > options_.max_waiting) {
    waiting_.fetch_sub(count);
    TellAll(group, ErrTooManyRequests());
    return false;
  }
  bool closed = false;
  {
    absl::MutexLock lock(&groups_mutex_);
    closed = groups_closed_;
    if (!closed) groups_.emplace(group->first, group);
  }
  if (closed) {
    waiting_.fetch_sub(count);
    TellAll(group, ErrStopped());
    return false;
  }
  if (!sweeping_.load()) sweeper_.Wake();
  return true;
}

bool RequestPipelineImpl::TakeSlot(uint64_t sequence, GroupResults* of) {
  const auto holds = [sequence](const Group& group) {
    return sequence >= group.first && sequence - group.first < group.told.size();
  };
  if (of->group == nullptr || !holds(*of->group)) {
    auto it = groups_.upper_bound(sequence);
    if (it == groups_.begin()) return false;
    --it;
    if (!holds(*it->second)) return false;
    of->group = it->second;
  }
  Group& group = *of->group;
  const size_t slot = sequence - group.first;
  if (group.told[slot]) return false;
  group.told[slot] = true;
  waiting_.fetch_sub(1, std::memory_order_relaxed);
  if (--group.left == 0) groups_.erase(group.first);
  return true;
}

void RequestPipelineImpl::PostGroup(GroupResults results) {
  const uint64_t lane = results.group->first;
  responders_.Post(lane, [results = std::move(results)]() mutable {
    results.group->done(absl::MakeSpan(results.results));
  });
}

std::vector<RequestPipeline::SlotResult> RequestPipelineImpl::TakeRest(Group& group,
                                                                       const absl::Status& status) {
  std::vector<SlotResult> rest;
  rest.reserve(group.left);
  for (size_t slot = 0; slot < group.told.size(); ++slot) {
    if (group.told[slot]) continue;
    group.told[slot] = true;
    rest.push_back({slot, {status, nullptr}});
  }
  group.left = 0;
  return rest;
}

// Of one that no other thread knows.
void RequestPipelineImpl::TellAll(const std::shared_ptr<Group>& group, const absl::Status& status) {
  PostGroup({group, TakeRest(*group, status)});
}

void RequestPipelineImpl::LinearizableRead(ReadDone done) {
  reads_.Add();
  const uint64_t sequence = ++last_sequence_;
  Done wrapped = [done = std::move(done)](ApplyResult result) mutable {
    std::move(done)(std::move(result.status));
  };
  if (!Register(sequence, Waiter{.done = std::move(wrapped), .is_read = true})) return;
  if (Gathered* const gathered = Gathering()) return gathered->reads.push_back(sequence);
  AskReadIndex({sequence});
}

// Freshness 5: asked for after the last of them has arrived.
void RequestPipelineImpl::AskReadIndex(std::vector<uint64_t> sequences) {
  node()->ReadIndex(options_.request_timeout, [this, sequences = std::move(sequences)](
                                                  const absl::StatusOr<Index>& index) {
    const absl::Status result = ResultOfRead(index.status());
    std::vector<std::vector<Responders::Job>> jobs(responders_.threads());
    for (const uint64_t sequence : sequences) {
      std::optional<Waiter> waiter = Take(sequence);
      if (!waiter.has_value()) continue;
      jobs[sequence % jobs.size()].push_back([done = std::move(waiter->done), result]() mutable {
        std::move(done)({result, nullptr});
      });
    }
    responders_.PostAll(std::move(jobs));
  });
}

void RequestPipelineImpl::FreshClaim(absl::Duration max_age, absl::Duration timeout,
                                     absl::AnyInvocable<void() &&> done) {
  const uint64_t lane = ++last_sequence_;
  node()->FreshClaim(max_age, timeout, [this, lane, done = std::move(done)]() mutable {
    responders_.Post(lane, std::move(done));
  });
}

bool RequestPipelineImpl::Register(uint64_t sequence, Waiter waiter) {
  if (waiting_.fetch_add(1) >= options_.max_waiting) {
    waiting_.fetch_sub(1);
    Post(sequence, std::move(waiter.done), {ErrTooManyRequests(), nullptr});
    return false;
  }
  bool closed = false;
  {
    Shard& shard = ShardOf(sequence);
    absl::MutexLock lock(&shard.mutex);
    closed = shard.closed;
    if (!closed) {
      waiter.start = runtime_->Sample();
      shard.waiting.emplace(sequence, std::move(waiter));
    }
  }
  if (closed) {
    waiting_.fetch_sub(1);
    Post(sequence, std::move(waiter.done), {ErrStopped(), nullptr});
    return false;
  }
  if (!sweeping_.load()) sweeper_.Wake();
  return true;
}

std::optional<RequestPipelineImpl::Waiter> RequestPipelineImpl::Take(uint64_t sequence,
                                                                     bool only_short) {
  Shard& shard = ShardOf(sequence);
  absl::MutexLock lock(&shard.mutex);
  const auto it = shard.waiting.find(sequence);
  if (it == shard.waiting.end() || (only_short && !it->second.is_short)) return std::nullopt;
  Waiter waiter = std::move(it->second);
  shard.waiting.erase(it);
  waiting_.fetch_sub(1);
  return waiter;
}

void RequestPipelineImpl::Post(uint64_t sequence, Done done, ApplyResult result) {
  responders_.Post(sequence, [done = std::move(done), result = std::move(result)]() mutable {
    std::move(done)(std::move(result));
  });
}

void RequestPipelineImpl::Answer(uint64_t sequence, ApplyResult result) {
  std::optional<Waiter> waiter = Take(sequence);
  if (waiter.has_value()) Post(sequence, std::move(waiter->done), std::move(result));
}

void RequestPipelineImpl::OnRefused(uint64_t sequence, const absl::Status& status) {
  failed_.Add();
  Answer(sequence, {RefusalOf(status), nullptr});
}

absl::Status RequestPipelineImpl::RefusalOf(const absl::Status& status) const {
  CHECK(!status.ok());
  if (absl::IsResourceExhausted(status)) return ErrTooManyRequests();
  return stopped_.load() ? ErrStopped() : ErrNoLeader();
}

absl::Status RequestPipelineImpl::ResultOfRead(const absl::Status& index) const {
  if (index.ok()) return index;
  if (!absl::IsDeadlineExceeded(index)) return RefusalOf(index);
  return node()->status().leader ? ErrTimeout() : ErrTimeoutDueToConnectionLost();
}

bool RequestPipelineImpl::TellHere(Completion& completion) {
  absl::MutexLock telling(&telling_here_);  // before it is taken: Stop waits for this
  std::optional<Waiter> waiter = Take(completion.sequence, /*only_short=*/true);
  if (waiter.has_value()) {
    std::move(waiter->done)(std::move(completion.result));
    return true;
  }
  GroupResults of;
  {
    absl::MutexLock lock(&groups_mutex_);
    const auto group = groups_.find(completion.sequence);
    if (group == groups_.end() || group->second->told.size() > 1 ||
        !TakeSlot(completion.sequence, &of))
      return false;
  }
  SlotResult only = {.slot = 0, .result = std::move(completion.result)};
  of.group->done(absl::MakeSpan(&only, 1));
  return true;
}

void RequestPipelineImpl::Complete(std::vector<Completion> completions) {
  std::erase_if(completions, [this](Completion& one) { return CheckAgain(one); });
  if (completions.size() <= kToldHereMax) {
    std::erase_if(completions, [this](Completion& one) { return TellHere(one); });
    if (completions.empty()) return;
  }
  std::vector<std::vector<Responders::Job>> jobs(responders_.threads());
  // A group's results lie close together, in their order: it is looked up once for each run.
  std::vector<GroupResults> groups;
  std::vector<Completion*> single;
  {
    absl::MutexLock lock(&groups_mutex_);
    GroupResults of;
    for (Completion& completion : completions) {
      if (groups_.empty() && of.group == nullptr) {
        single.push_back(&completion);
        continue;
      }
      if (!TakeSlot(completion.sequence, &of)) {
        single.push_back(&completion);
        continue;
      }
      if (groups.empty() || groups.back().group != of.group) groups.push_back({of.group});
      groups.back().results.push_back(
          {completion.sequence - of.group->first, std::move(completion.result)});
    }
  }
  for (GroupResults& of : groups) {
    jobs[of.group->first % jobs.size()].push_back(
        [of = std::move(of)]() mutable { of.group->done(absl::MakeSpan(of.results)); });
  }
  for (Completion* one : single) {
    Completion& completion = *one;
    std::optional<Waiter> waiter = Take(completion.sequence);
    if (!waiter.has_value()) continue;  // given up before: its outcome was told as unknown
    jobs[completion.sequence % jobs.size()].push_back(
        [done = std::move(waiter->done), result = std::move(completion.result)]() mutable {
          std::move(done)(std::move(result));
        });
  }
  responders_.PostAll(std::move(jobs));
}

// Once awake, it stays so for an interval at least: at one request at a time, a wake for each would
// cost more than the request.
absl::Duration RequestPipelineImpl::Sweep() {
  if (history_.has_value() && waiting_.load() == 0) {
    history_.reset();
    sweeping_ = false;
    // Looked at after the flag is down: who registers later sees the flag, and wakes us.
    if (waiting_.load() == 0) return base::Timer::kUntilWoken;
  }
  sweeping_ = true;
  const raft::NodeStatus status = node()->status();
  const base::ClockSample now = runtime_->Sample();
  const bool first = !history_.has_value();
  LeaderHistory& history = first ? history_.emplace() : *history_;
  history.Observe(status, now, first);
  const absl::Duration leaderless = status.leader ? absl::ZeroDuration() : status.leaderless;
  SweepShards(history, now, leaderless);
  SweepGroups(history, now, leaderless);
  return options_.sweep_interval;
}

void RequestPipelineImpl::SweepShards(const LeaderHistory& history, const base::ClockSample& now,
                                      absl::Duration leaderless) {
  for (Shard& shard : shards_) {
    std::vector<std::pair<uint64_t, Waiter>> given_up;
    {
      absl::MutexLock lock(&shard.mutex);
      auto it = shard.waiting.begin();
      while (it != shard.waiting.end() &&
             Judge(it->second.start, now, leaderless) != Verdict::kWait) {
        given_up.emplace_back(it->first, std::move(it->second));
        it = shard.waiting.erase(it);
      }
    }
    waiting_.fetch_sub(given_up.size());
    for (auto& [sequence, waiter] : given_up) {
      const Verdict verdict = Judge(waiter.start, now, leaderless);
      if (!waiter.is_read) failed_.Add();
      Post(sequence, std::move(waiter.done), {GivenUp(history, verdict, waiter.start), nullptr});
    }
  }
}

void RequestPipelineImpl::SweepGroups(const LeaderHistory& history, const base::ClockSample& now,
                                      absl::Duration leaderless) {
  std::vector<GroupResults> given_up;
  {
    absl::MutexLock lock(&groups_mutex_);
    while (!groups_.empty()) {
      const std::shared_ptr<Group> group = groups_.begin()->second;
      const Verdict verdict = Judge(group->start, now, leaderless);
      if (verdict == Verdict::kWait) break;
      waiting_.fetch_sub(group->left);
      failed_.Add(group->left);
      given_up.push_back({group, TakeRest(*group, GivenUp(history, verdict, group->start))});
      groups_.erase(groups_.begin());
    }
  }
  for (GroupResults& of : given_up) PostGroup(std::move(of));
}

Verdict RequestPipelineImpl::Judge(const base::ClockSample& start, const base::ClockSample& now,
                                   absl::Duration leaderless) const {
  const absl::Duration age = base::Elapsed(start, now);
  if (age >= options_.request_timeout) return Verdict::kLate;
  const absl::Duration grace = options_.election_timeout * options_.leaderless_grace;
  return leaderless > grace && age > grace ? Verdict::kLeaderless : Verdict::kWait;
}

void RequestPipelineImpl::Stop() {
  const std::lock_guard<std::mutex> stopping(stop_mutex_);
  if (stopped_.exchange(true)) return;
  sweeper_.Stop();
  if (schemas_.has_value()) schemas_->Stop();
  for (Shard& shard : shards_) {
    absl::btree_map<uint64_t, Waiter> waiting;
    {
      absl::MutexLock lock(&shard.mutex);
      shard.closed = true;
      waiting.swap(shard.waiting);
    }
    waiting_.fetch_sub(waiting.size());
    for (auto& [sequence, waiter] : waiting) {
      Post(sequence, std::move(waiter.done), {ErrStopped(), nullptr});
    }
  }
  std::vector<GroupResults> stopped;
  {
    absl::MutexLock lock(&groups_mutex_);
    groups_closed_ = true;
    for (const auto& [first, group] : std::exchange(groups_, {})) {
      waiting_.fetch_sub(group->left);
      stopped.push_back({group, TakeRest(*group, ErrStopped())});
    }
  }
  for (GroupResults& of : stopped) PostGroup(std::move(of));
  responders_.Stop();
  // Nothing is left to be taken; what was taken before is told when this is free.
  absl::MutexLock told(&telling_here_);
}

}  // namespace

std::unique_ptr<RequestPipeline> RequestPipeline::Create(base::Runtime* runtime,
                                                         const Options& options) {
  CHECK(options.origin != 0);
  return std::make_unique<RequestPipelineImpl>(runtime, options);
}

}  // namespace holdfast::server
