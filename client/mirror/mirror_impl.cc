#include "client/mirror/mirror_impl.h"

#include <algorithm>
#include <utility>

#include <fmt/format.h>

#include "base/strings.h"
#include "client/common/claim.h"
#include "client/mirror/guards.h"

namespace holdfast::internal {
namespace {

EntryView ToView(const mvccpb::KeyValue& kv) {
  return {kv.key(),
          kv.value(),
          static_cast<uint64_t>(kv.create_revision()),
          static_cast<uint64_t>(kv.mod_revision()),
          static_cast<uint64_t>(kv.version()),
          kv.lease(),
          kv.holdfast_expires(),
          kv.holdfast_metadata()};
}

}  // namespace

MirrorImpl::MirrorImpl(Options options)
    : options_(std::move(options)), judge_(std::make_unique<Judge>(options_.scheduler)) {
  head_.records = store_.head();
  accepted_.records = head_.records;
}

MirrorImpl::~MirrorImpl() = default;

// --- start ---

DiskKeeper::Events MirrorImpl::DiskEvents() {
  return {
      .written =
          [weak = weak_from_this()](uint64_t build, uint64_t revision, const absl::Status& status) {
            if (const auto self = weak.lock()) self->OnWritten(build, revision, status);
          },
      .override_changed =
          [weak = weak_from_this()](absl::StatusOr<LastGood::Override> changed) {
            if (const auto self = weak.lock()) self->OnOverride(std::move(changed));
          }};
}

void MirrorImpl::AttachDisk(DiskKeeper* keeper, size_t slot) {
  keeper_ = keeper;
  slot_ = slot;
}

// --- the feed ---

MirrorImpl::Position MirrorImpl::position() {
  Build();  // the digest is of all that was applied
  Position position{head_.revision, head_.store, "", head_.epoch};
  if (head_.revision > 0) position.digest = head_.of_store().Digest().ToBytes();
  return position;
}

void MirrorImpl::TakeSnapshot(const v1::LoadHead& head, std::vector<v1::LoadResponse> parts) {
  Build();
  excuses_.Settle(accepted_.records, head_);  // up to the last bookmark
  excuses_.OnLoaded(head.revision());
  overlay_.Clear();
  for (const v1::LoadResponse& part : parts) {
    for (const mvccpb::KeyValue& kv : part.records()) overlay_.Put(ToView(kv));
  }
  head_changed_ = true;
  parts.clear();
  TakeOrigin(head);
  head_.from_disk = false;
  head_.last_change = head_.change_before_last = head.revision();
  ++loads_;
  Flush();
}

bool MirrorImpl::TakeOrigin(const v1::LoadHead& head) {
  const bool another = StoreOf(head) != head_.store || head.forked();
  // A claim of another history's data says nothing of this one's.
  if (another) {
    head_claim_.reset();
    rollouts_.ForgetRevisions();
    claim_of_good_.reset();
    guards_waived_to_ = 0;  // it was of other revisions
    last_refused_revision_ = 0;
    excuses_ = Excuses();
    excuses_.OnLoaded(head.revision());
  }
  head_.revision = head.revision();
  head_.store = StoreOf(head);
  head_.epoch = head.epoch();
  if (head.forked()) ++forks_;
  head_.forks = forks_;
  if (CurrentTrial* const trial = rollouts_.trial()) trial->touched = true;
  if (options_.tap != nullptr) options_.tap->OnLoaded(head);
  return another;
}

void MirrorImpl::NoteResumed(const v1::LoadHead& head) {
  ++resumes_;
  if (!head.unchecked()) head_.epoch = head.epoch();
}

void MirrorImpl::TakeTooLarge(const v1::LoadHead& head, size_t bytes) {
  if (StoreOf(head) == accepted_.store && !head.forked()) WithdrawAll(head.revision());
  Refuse(head.revision(),
         {Hold::Reason::kSize, absl::ResourceExhaustedError(fmt::format(
                                   "received more than {} bytes, which exceeds max_bytes ({})",
                                   bytes, options_.policy.max_bytes()))});
}

void MirrorImpl::TakeUnchanged(const v1::LoadHead& head) {
  const bool another = TakeOrigin(head);
  ++resumes_;
  if (accepted_.build != head_.build || !usable_) return;
  if (another) {
    claim_ = Claim();
    claim_of_disk_ = nullptr;
    written_build_ = 0;  // The files name another history.
  }
  JournalChangeTo(head_);
  EndWithdrawalAt(head_);
  accepted_ = head_;
  Publish();
}

void MirrorImpl::Apply(const etcdserverpb::WatchResponse& response) {
  for (const mvccpb::Event& event : response.events()) {
    const uint64_t revision = static_cast<uint64_t>(event.kv().mod_revision());
    head_.revision = std::max(head_.revision, revision);
    if (revision != head_.last_change) {
      head_.change_before_last = std::exchange(head_.last_change, revision);
    }
    std::optional<EntryView> entry;
    if (event.type() == mvccpb::Event::DELETE) {
      overlay_.Delete(event.kv().key());
    } else {
      overlay_.Put(entry.emplace(ToView(event.kv())));
    }
    if (head_.trial != nullptr && head_.trial->keys.Names(event.kv().key())) {
      rollouts_.trial()->touched = true;
    }
    if (heeds_accept()) excuses_.OnEvent(head_, revision, event.kv().key(), BytesOf(entry));
    head_changed_ = true;
  }
  if (options_.tap != nullptr) options_.tap->OnEvents(response);
}

void MirrorImpl::Build() {
  if (!head_changed_) return;
  head_changed_ = false;
  head_.records = store_.Build(head_.revision);
  head_.hidden = overlay_.hidden();
  ++head_.build;
  excuses_.Settle(accepted_.records, head_);
}

void MirrorImpl::Flush() {
  Build();
  Consider();
}

void MirrorImpl::TakeClaim(uint64_t revision, uint64_t epoch, Claim claim) {
  Flush();
  if (revision > head_.revision || (revision == head_.revision && epoch != 0)) head_.epoch = epoch;
  head_.revision = std::max(head_.revision, revision);
  if (head_.trial != nullptr) Consider();  // The trial may have waited for this revision.
  claim.revision = revision;
  head_claim_ = claim;
  head_claim_build_ = head_.build;
  // Newer heads may come, with claims of their own, before it is judged.
  if (candidate_.has_value() && judged_build_ == head_.build) candidate_claim_ = claim;
  // W4: of what is refused or still being judged, nothing is claimed.
  if (accepted_.build != head_.build || !usable_) return;
  head_.from_disk = false;
  EndWithdrawalAt(head_);
  accepted_ = head_;
  // An older claim stays true while the data moves forward: the better of the two is kept.
  if (Better(claim)) claim_ = claim;
  Publish();
  NoteClaim();
}

bool MirrorImpl::Better(const Claim& claim) const {
  return claim.proof < claim_.proof ||
         (claim.proof == claim_.proof && AgeOf(claim) <= AgeOf(claim_));
}

// --- judging ---

std::optional<Hold> MirrorImpl::CheckHead(bool looked_at) const {
  if (absl::Status status = CheckSize(options_.policy, head_.records); !status.ok())
    return Hold{Hold::Reason::kSize, std::move(status)};
  if (looked_at) return std::nullopt;
  if (auto hold = quarantine_.Check(head_, accepted_, options_.scheduler->Now())) return hold;
  absl::Status status = CheckGuards();
  if (status.ok()) return std::nullopt;
  return Hold{head_.SameHistory(accepted_) ? Hold::Reason::kGuard : Hold::Reason::kReplacedStore,
              std::move(status)};
}

void MirrorImpl::Consider() {
  ReviewTrial();
  if (candidate_.has_value()) return;
  Build();  // head_ speaks of all that was applied
  if (head_.build == judged_build_) return;
  if (judge_->busy()) return;  // the service's own code has overrun; Tick tries again
  // So does it here; nothing is gained by waiting if what there is may not be served.
  if (options_.scheduler->Now() < take_from_ && usable_ && !expired().has_value()) return;
  // After a visit to another store, the right one may answer by a member that lags.
  if (usable_ && head_.SameHistory(accepted_) && head_.revision < accepted_.revision) return;
  judged_build_ = head_.build;
  const bool same = usable_ && SameContent(head_.records, accepted_.records);
  // Not head_.revision, to which a bookmark may have added.
  const uint64_t built_at = head_.records.revision();
  const bool looked_at = same || (built_at != 0 && built_at <= guards_waived_to_);
  if (const std::optional<Hold> hold = CheckHead(looked_at)) {
    return RejectsTrial(head_, hold->why) ? Consider() : Refuse(head_, *hold);
  }
  const bool validate = !same && !options_.policy.validators().empty();
  candidate_claim_ = head_claim_;
  if (!validate && !lives_.ChangedIn(head_.records)) return Accept(head_, {});
  auto validators = validate ? ValidatorsOfHead() : std::vector<Policy::ValidatorTerms>();
  candidate_ = head_;
  judge_->Start(head_.build, std::move(validators), lives_.ToParse(),
                usable_ ? accepted_.records : MirrorSnapshot(), head_.shown(),
                [weak = weak_from_this()](const Verdict& verdict) {
                  if (const auto self = weak.lock()) self->OnVerdict(verdict);
                });
}

void MirrorImpl::OnVerdict(const Verdict& verdict) {
  const Version candidate = *std::exchange(candidate_, std::nullopt);
  // A parser that came meanwhile has a word too.
  if (std::exchange(candidate_is_void_, false) || lives_.CameSince()) {
    judged_build_ = 0;
  } else if (verdict.status.ok()) {
    Accept(candidate, verdict.parsed);
  } else if (!RejectsTrial(candidate, verdict.status)) {
    Hold hold = {Hold::Reason::kValidator, verdict.status};
    if (absl::IsDeadlineExceeded(verdict.status)) {
      hold = {Hold::Reason::kSlowValidator, verdict.status,
              options_.scheduler->Now() + ask_again_wait_};
      ask_again_wait_ = std::min(2 * ask_again_wait_, kAskAgainMax);
    }
    Refuse(candidate, hold);
  }
  Consider();
}

void MirrorImpl::Refuse(const Version& version, const Hold& hold) {
  Withdraw(version, hold.why);
  Refuse(version.records.revision(), hold);
}

void MirrorImpl::Refuse(uint64_t revision, const Hold& hold) {
  const bool again = refused_revision_ == revision;
  if (refused_revision_ == 0) refusing_since_ = revision;
  refused_revision_ = last_refused_revision_ = revision;
  hold_ = hold;
  if (!again) {
    ++rejections_;
    ++refusals_seen_;
  }
  if (usable_) Publish();
  {
    // After the data says that it is superseded: who sees the one sees the other.
    std::lock_guard lock(told_mutex_);
    told_refused_revision_ = revision;
    told_hold_ = hold;
  }
  if (!again && options_.observer != nullptr) {
    options_.observer->OnRejected({options_.prefix, revision, hold.why});
  }
}

void MirrorImpl::EndRefusal() {
  hold_ = {};
  ask_again_wait_ = kAskAgainFirst;
  if (refused_revision_ != 0) {
    refused_revision_ = 0;
    ++refusals_seen_;
    std::lock_guard lock(told_mutex_);
    told_refused_revision_ = 0;
    told_hold_ = {};
  }
}

void MirrorImpl::Accept(const Version& version, const std::vector<Verdict::Parsed>& parsed) {
  const MirrorSnapshot before = usable_ ? accepted_.records : MirrorSnapshot();
  const bool changed = !usable_ || !SameContent(accepted_.records, version.records);
  const bool another = !version.SameHistory(accepted_);
  if (changed && usable_ && accepted_.layer == nullptr && accepted_.trial == nullptr) {
    if (!another && probation_.IsBest(accepted_.records)) claim_of_good_ = claim_;
    const bool stood =
        probation_.IsGood(accepted_.records) || accepted_.records.revision() <= guards_waived_to_;
    held_before_.Remember(options_.scheduler->Now(), accepted_.records, stood);
  }
  const bool journaled = JournalChangeTo(version);
  const bool ends_trial = accepted_.trial != nullptr && version.trial == nullptr;
  // A trial comes and goes without touching the disk.
  if (written_build_ == accepted_.build && !another && (!changed || version.trial != nullptr) &&
      accepted_.layer == nullptr && version.layer == nullptr &&
      accepted_.of_store().Digest() == version.of_store().Digest()) {
    written_build_ = version.build;
  }
  EndWithdrawalAt(version);
  accepted_ = version;
  // Freshness 1: a claim stays true while the data moves forward, but not into another incarnation.
  if (another) {
    claim_ = Claim();
    claim_of_disk_ = nullptr;
    probation_.StartOver();  // the revisions were of another history
  }
  // Of this set or an older one of its incarnation: while it was judged, bookmarks may have come
  // for newer heads.
  const std::optional<Claim> claim = head_claim_.has_value() && head_claim_build_ <= version.build
                                         ? head_claim_
                                         : candidate_claim_;
  if (claim.has_value()) {
    // A member that was just started tells no age: what was known before stays the better claim.
    if (Better(*claim)) claim_ = *claim;
    accepted_.revision = std::max(accepted_.revision, claim->revision);
  }
  if (version.revision > 0) usable_ = true;
  if (usable_) forgotten_ = false;
  EndRefusal();
  if (changed) {
    ++updates_;
    probation_.Change(options_.scheduler->Now());
    if (adopters_guard_ != nullptr || without_probation()) EndProbation();
    NoteTrial();
  }
  const auto parsed_anew = lives_.Take(parsed, accepted_.records);
  Publish();
  NoteTrialServed();
  TellLives(parsed_anew);
  if ((journaled || ends_trial) && !changed) WriteSoon();
  if (!changed) return;
  for (Mirror::Changed& tell : changed_) tell(before, accepted_.records);
  WriteSoon();
}

void MirrorImpl::Publish() {
  if (accepted_.SameHistory(head_)) excuses_.OnServed(accepted_.revision);
  if (refused_revision_ != 0) TellHeldBack();
  claim_.source = accepted_.from_disk ? Source::kDisk : Source::kMirror;
  const std::shared_ptr<const WithdrawnKeys> withdrawn = AllWithdrawn();
  store_.Publish(accepted_.records, {.revision = accepted_.revision,
                                     .store = accepted_.store,
                                     .epoch = accepted_.epoch,
                                     .forks = accepted_.forks,
                                     .claim = claim_,
                                     .superseded = refused_revision_ != 0 || withdrawn != nullptr,
                                     .usable = usable_,
                                     .layer = accepted_.layer,
                                     .lives = lives_.values(),
                                     .hidden = accepted_.hidden,
                                     .withdrawn = withdrawn,
                                     .trial = accepted_.trial});
  if (refused_revision_ == 0) TellHeldBack();
  if (options_.tap != nullptr) options_.tap->OnPublished(accepted_.records, Info());
  Notify();
}

// What is served holds every version behind it: those go in the order of the chain. Two copies, at
// the chain's end, let go of all of them.
void MirrorImpl::Reroot() {
  if (candidate_.has_value() || !probation_.IsBest(accepted_.records)) return;
  Build();
  const MirrorSnapshot head = head_.records;
  const MirrorSnapshot accepted = accepted_.records;
  const auto copy = [this](const MirrorSnapshot& from) {
    store_.Clear();
    from.Scan("", [this](const EntryView& entry) {
      store_.Put(entry);
      return true;
    });
    ++head_.build;
    return store_.Build(from.revision());
  };
  const bool claimed = head_claim_build_ == head_.build;
  const bool judged = judged_build_ == head_.build;
  const bool written = written_build_ == accepted_.build;
  accepted_.records = copy(accepted);
  accepted_.build = head_.build;
  head_.records = copy(head);
  if (claimed) head_claim_build_ = head_.build;
  if (judged) judged_build_ = head_.build;
  if (written) written_build_ = accepted_.build;
  probation_.Reroot(accepted_.records);
  Publish();
}

void MirrorImpl::Notify() const {
  if (waiters_ == 0) return;
  std::lock_guard lock(wait_mutex_);
  wait_changed_.notify_all();
}

// --- what the service asks for ---

void MirrorImpl::OnChange(Mirror::Changed changed) {
  options_.scheduler->Post([self = shared_from_this(), changed = std::move(changed)]() mutable {
    if (self->usable_) changed(MirrorSnapshot(), self->accepted_.records);
    self->changed_.push_back(std::move(changed));
  });
}

void MirrorImpl::MarkAccepted(uint64_t revision) {
  options_.scheduler->Post([self = shared_from_this(), revision] {
    self->guards_waived_to_ = std::max(self->guards_waived_to_, revision);
    if (self->refused_revision_ == 0 || self->refused_revision_ > revision) return;
    self->quarantine_.Clear();
    if (!self->candidate_.has_value()) self->judged_build_ = 0;
    self->Consider();
  });
}

void MirrorImpl::SetLink(Link link, const absl::Status& why) {
  // Whatever the connection does, reads may be over.
  if (usable_ && expired().has_value()) link = Link::kExpired;
  if (forgotten_) link = Link::kExpired;
  const Link before = link_.exchange(link);
  const bool news = std::exchange(news_, false);
  if ((before == link && !news) || options_.observer == nullptr) return;
  const Freshness now = fresh();
  options_.observer->OnState({options_.prefix, before, link, now.MaxAge(), now.proof(),
                              told_denied_.ok() ? why : told_denied_});
}

void MirrorImpl::SetDenied(const absl::Status& why) {
  news_ = news_ || (!why.ok() && why.code() != told_denied_.code());
  std::lock_guard lock(told_mutex_);
  told_denied_ = why;
}

void MirrorImpl::Forget() {
  if (candidate_.has_value()) return;
  // What came since the last time may have been refused, and lie in the head alone.
  const bool holds = !forgotten_ || head_.revision != 0;
  if (holds) DropRecords();
  const bool failed = std::exchange(removal_failed_, false);
  if (keeper_ != nullptr && (holds || failed)) keeper_->RemoveAll(slot_);
}

void MirrorImpl::DropRecords() {
  EndTrial();
  claim_of_good_.reset();
  Build();
  const Version before = accepted_;
  const std::shared_ptr<const OperatorsLayer> newest = head_.layer;
  // The operator's values are not the store's: those in force stay, newer ones are still judged.
  BeginWith(Loaded());
  if (before.layer != nullptr) LayOver(before.layer->file);
  TakeHead();
  if (newest != before.layer) LayOver(newest != nullptr ? newest->file : Override());
  const bool served = std::exchange(usable_, false);
  claim_ = Claim();
  claim_of_disk_ = nullptr;
  withdrawn_ = nullptr;
  head_claim_.reset();
  held_before_.Restore(options_.scheduler->Now(), {});
  probation_.Clear();
  quarantine_.Clear();
  if (files_ != nullptr) files_->NoteTrial({}, std::nullopt).IgnoreError();  // its file goes next
  EndRefusal();
  const auto fallen_back = lives_.Forget(accepted_.records);
  Publish();
  forgotten_ = true;
  news_ = true;
  TellLives(fallen_back);
  if (!served) return;
  for (Mirror::Changed& tell : changed_) tell(before.records, accepted_.records);
}

void MirrorImpl::Tick() {
  const absl::Duration now = options_.scheduler->Now();
  if (now >= hold_.until && !candidate_.has_value() && !judge_->busy()) judged_build_ = 0;
  Consider();
  EstimateAge();
  if (usable_) {
    if (const auto good = probation_.Advance(accepted_, now)) OnGood(*good);
  }
  const VersionStore::Memory memory = store_.memory();
  memory_total_ = memory.total;
  memory_retired_ = memory.retired;
  if (refused_revision_ != 0 &&
      memory.retired > std::max(kRetiredBytesMax, accepted_.records.bytes())) {
    Reroot();
  }
  if (written_build_ != accepted_.build && now >= next_disk_try_) WriteSoon();
}

void MirrorImpl::FillReport(v1::PrefixReport* report) const {
  const MirrorStatus now = status();
  report->set_prefix(options_.prefix);
  report->set_link(std::string(ToString(now.link)));
  // The member tells what was accepted behind it: a revision of another history would hide that.
  const bool foreign = awaits_acceptance() && !accepted_.SameHistory(head_);
  report->set_revision(foreign ? 0 : now.fresh.revision());
  report->set_refused_revision(now.refused_revision);
  if (now.refused_revision != 0) {
    // In front, because a member keeps only the beginning. The other reasons say what ends them.
    const std::string end = hold_.until == absl::InfiniteDuration()
                                ? ""
                                : hold_.DescribeEnd(options_.scheduler->Now()) + ": ";
    report->set_refused_why(end + std::string(base::Message(now.refused_why)));
  }
  report->set_source(std::string(ToString(now.fresh.source())));
  report->set_records(now.records);
  report->set_bytes(now.bytes);
  report->set_revocations(keeps_revocations());
}

}  // namespace holdfast::internal
