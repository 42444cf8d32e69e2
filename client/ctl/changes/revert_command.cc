// Implements holdfastctl rollback and undo: a dry run, a confirmation, and then one batch after
// another (Changes H4 to H7).
//
// A call whose response is lost is sent again, which is safe. But the second response describes
// only what was left to do: "nothing to change" and "nothing to resume" may both mean that the
// first call succeeded. After a lost response, the command therefore never reports a definite
// failure, and prints no key counts.
#include <optional>
#include <string>
#include <utility>

#include <fmt/format.h>
#include <nlohmann/json.hpp>

#include "absl/strings/escaping.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "client/ctl/changes/changes_command.h"
#include "client/ctl/changes/changes_json.h"
#include "client/ctl/changes/changes_remote.h"
#include "client/ctl/changes/changes_text.h"
#include "client/ctl/changes/interrupt_message.h"
#include "client/ctl/changes/plan_warnings.h"
#include "client/ctl/changes/restored_access.h"
#include "client/ctl/changes/secrets.h"
#include "client/ctl/rollouts/rollout_commands.h"
#include "holdfast/account_records.h"

namespace holdfast::ctl {
namespace {

// How much of the dry run the preview shows. `diff` shows everything.
constexpr int64_t kPlanKeysShown = 20;
constexpr size_t kPlanLinesAKey = 40;
constexpr int64_t kKeysCheckedAPage = 10'000;
// If each batch has one key, progress is printed once per this many keys.
constexpr int64_t kKeysAReport = 500;
// The command gives up after this many consecutive lost responses.
constexpr int kLostAnswersMax = 5;

int64_t KeysIn(const v1::Tally& tally) { return tally.added() + tally.changed() + tally.removed(); }

class Restoration {
 public:
  Restoration(const Common* common, const ChangesArgs* args, Io io, ChangesRemote* remote)
      : common_(*common), args_(*args), io_(io), remote_(*remote), prefix_(args->prefix) {}

  ExitCode Run();
  bool IsRollback() const { return undone_ == 0; }
  // Returns a revision at which the keys had their planned values.
  uint64_t revision() const { return static_cast<uint64_t>(header_.revision()); }

 private:
  using Stub = ChangesRemote::Stub;

  absl::Status Plan();
  void FindRevivals();
  void ShowPlan(std::ostream& to) const;
  std::string PlanText(const google::protobuf::RepeatedPtrField<v1::Difference>& shown) const;
  nlohmann::json PlanAsJson() const;
  // Prints the result of a run that has changed nothing, and returns `code`.
  ExitCode Leave(ExitCode code, std::string_view words);
  ExitCode Carry();
  void Count(const v1::RestoreResponse& answer);
  bool IsWhole();
  // Returns whether the store still lists this revert as unfinished. If not, another client has
  // abandoned it, or has started another rollback of the prefix.
  bool IsOnRecord();
  void FindLostRevision();
  ExitCode Done();
  ExitCode Stopped(const absl::Status& why);

  // Returns the request that starts the planned revert from the beginning.
  v1::RestoreRequest PlannedRequest() const;
  std::string GroupingOption() const;
  std::string RollbackTo(const Scope& keys, int64_t revision) const;
  std::string PlannedLine(bool force) const;
  std::string UndoLine(int64_t revision, std::string_view options) const;
  std::string TakeBackLine() const;
  std::string ResumeLine() const { return LineAbout(common_, "rollback", {prefix_}, "--resume"); }
  // Returns what to tell the user while the outcome of a call is unknown.
  std::string DoubtText() const;
  std::string InterruptedText() const { return "holdfastctl: interrupted; " + DoubtText(); }
  Scope scope() const { return {args_.prefix, args_.one_key}; }
  const char* name() const { return undone_ != 0 ? "undo" : "rollback"; }

  const Common& common_;
  const ChangesArgs& args_;
  const Io io_;
  ChangesRemote& remote_;

  v1::RestoreResponse plan_;
  Revivals revivals_;
  etcdserverpb::ResponseHeader header_;  // From the last response.
  int64_t undone_ = args_.undo;          // The revision to undo, or 0 for a rollback.
  bool force_ = args_.force;
  v1::Grouping grouping_ = args_.grouping;

  std::string prefix_;            // The store lists the unfinished revert under this prefix.
  bool in_parts_ = args_.resume;  // Whether the revert was unfinished at any time.
  int64_t parts_done_ = 0;        // The batches of this run whose responses arrived.
  int64_t first_revision_ = 0;
  int64_t last_revision_ = 0;
  v1::Tally done_;
  bool answer_lost_ = false;        // If set, the counts in `done_` may be too low.
  bool first_answer_lost_ = false;  // If set, `first_revision_` may be too high.
};

ExitCode Restoration::Run() {
  if (const absl::Status status = Plan(); !status.ok()) return ChangeFailed(status, args_, io_);
  FindRevivals();
  const bool asks = !args_.dry_run && !args_.yes && io_.terminal;
  // If the user is asked to confirm, the preview goes to standard error, so that it is visible even
  // if standard output is redirected.
  if (asks || !common_.json) ShowPlan(asks ? io_.err : io_.out);
  io_.err << revivals_.Warning();
  if (!args_.resume) io_.err << WarningsOf(plan_, args_, &remote_);
  if (args_.grouping == v1::KEY_BY_KEY && plan_.parts() < KeysIn(plan_.tally())) {
    return Leave(kRefused, "nothing was changed: the member is too old for --key-by-key");
  }
  // A resumed revert runs even with no keys left, because its progress record must be removed.
  if (plan_.parts() == 0 && !args_.resume) return Leave(kOk, "");
  if (plan_.changed_since() > 0 && !force_) {
    return Leave(args_.dry_run ? kOk : kRefused,
                 "nothing was changed. To overwrite those later changes too: " + PlannedLine(true));
  }
  if (args_.dry_run) return Leave(kOk, "dry run: nothing was changed");
  if (!args_.yes && !asks) {
    return Leave(
        kUsage,
        "nothing was changed: there is no terminal to ask for confirmation; add --yes to proceed");
  }
  if (asks && !SaysYes(io_)) return Leave(kUsage, "nothing was changed");
  return Carry();
}

absl::Status Restoration::Plan() {
  v1::RestoreRequest request = PlannedRequest();
  if (undone_ == 0) *request.mutable_to() = args_.to;
  if (args_.resume) request.set_resume(true);
  request.set_dry_run(true);
  request.set_limit(kPlanKeysShown);
  auto plan = args_.dry_run ? remote_.ReadOrStale(&Stub::Restore, request, io_.err)
                            : remote_.Read(&Stub::Restore, request);
  if (!plan.ok()) return plan.status();
  plan_ = *std::move(plan);
  header_ = plan_.header();
  if (!args_.resume) return absl::OkStatus();
  const std::optional<v1::Repair> repair =
      plan_.has_unfinished() ? plan_.unfinished() : remote_.Unfinished(prefix_);
  if (!repair.has_value()) {
    return absl::UnavailableError("the unfinished rollback no longer exists: see `status`");
  }
  undone_ = repair->undo() ? repair->to_revision() + 1 : 0;
  force_ = repair->force();
  grouping_ = repair->grouping();
  first_revision_ = repair->first_revision();
  return absl::OkStatus();
}

// The plan lists only its first keys, so for a larger one this reads the diff page by page.
void Restoration::FindRevivals() {
  if (KeysIn(plan_.tally()) <= plan_.differences_size()) {
    for (const v1::Difference& one : plan_.differences()) revivals_.Consider(one);
    return;
  }
  v1::DiffRequest request;
  request.set_prefix(args_.prefix);
  request.set_one_key(args_.one_key);
  request.mutable_from()->set_revision(undone_ != 0 ? undone_ : plan_.header().revision());
  request.mutable_to()->set_revision(plan_.to_revision());
  request.set_limit(kKeysCheckedAPage);
  request.set_max_value_bytes(accounts::kRecordBytesMax);
  do {
    const auto page = remote_.ReadOrStale(&Stub::Diff, request, io_.err);
    revivals_.complete = page.ok();
    if (!page.ok()) return;
    for (const v1::Difference& one : page->differences()) revivals_.Consider(one);
    request.set_start_key(page->next_key());
  } while (!request.start_key().empty());
}

nlohmann::json Restoration::PlanAsJson() const {
  nlohmann::json plan = PlanJson(plan_, undone_);
  if (revivals_.count > 0) plan["revived"] = revivals_.count;
  for (const Revivals::One& one : revivals_.named) {
    plan["revivals"].push_back({{"key", absl::Base64Escape(one.key)}, {"what", one.what}});
  }
  return plan;
}

void Restoration::ShowPlan(std::ostream& to) const {
  google::protobuf::RepeatedPtrField<v1::Difference> shown = plan_.differences();
  const bool masked = !args_.show_secrets && MaskSecrets(&shown);
  to << PlanText(shown) << std::flush;
  if (masked) io_.err << kSecretsAreMasked;
}

std::string Restoration::PlanText(
    const google::protobuf::RepeatedPtrField<v1::Difference>& shown) const {
  const command::v1::Note* const note = plan_.has_to_note() ? &plan_.to_note() : nullptr;
  std::string out = fmt::format("{} {}", args_.resume ? "The rest of the" : "The", name());
  const std::string within =
      args_.prefix.empty() ? "" : fmt::format(", in {},", ScopeText(scope()));
  out += undone_ != 0 ? fmt::format("{} of\n{}", within, NoteText(undone_, note))
                      : fmt::format(" of {} to\n{}", ScopeText(scope()),
                                    NoteText(plan_.to_revision(), note));
  out += "\n";
  for (const v1::Difference& one : shown) out += DifferenceText(one, kPlanLinesAKey);
  const v1::Tally& tally = plan_.tally();
  if (const int64_t more = KeysIn(tally) - plan_.differences_size(); more > 0) {
    const int64_t from = undone_ != 0 ? undone_ : plan_.header().revision();
    const std::string diff = fmt::format("diff {} {}", from, plan_.to_revision());
    out +=
        fmt::format("And {}: {}\n", Counted(more, "more key"), LineAbout(common_, diff, scope()));
  }
  if (!plan_.differences().empty()) out += "\n";
  for (const v1::Conflict& one : plan_.conflicts()) {
    out += fmt::format("{} was changed since, in {}", ScopeText({one.key()}),
                       NoteText(one.revision(), one.has_note() ? &one.note() : nullptr));
  }
  if (plan_.changed_since() > 0) {
    out += fmt::format("Changed since: {}.\n", Counted(plan_.changed_since(), "key"));
  }
  if (tally.leased() > 0) {
    out +=
        fmt::format("Skipped: {} with a lease or a renewed TTL.\n", Counted(tally.leased(), "key"));
  }
  if (KeysIn(tally) == 0) return out + "No key has to be changed.\n";
  return out + fmt::format("To do: {} to add, {} to change, {} to remove; in {}.\n",
                           Counted(tally.added(), "key"), tally.changed(), tally.removed(),
                           plan_.parts() > 1
                               ? fmt::format("{} batches, one revision each", plan_.parts())
                               : "one revision");
}

ExitCode Restoration::Leave(ExitCode code, std::string_view words) {
  if (common_.json) {
    io_.out << SafeJson(
                   {{"header", HeaderJson(header_)}, {"plan", PlanAsJson()}, {"changed", false}})
            << "\n"
            << std::flush;
  }
  if (!words.empty()) io_.err << "holdfastctl: " << words << "\n";
  return code;
}

ExitCode Restoration::Carry() {
  v1::RestoreRequest request = PlannedRequest();
  if (args_.resume) request.set_resume(true);
  request.set_resume_to(plan_.to_revision());
  request.set_why(common_.why);
  request.set_seen_revision(args_.yes ? 0 : plan_.header().revision());
  LastWords last_words(InterruptedText());
  int lost_in_a_row = 0;
  while (true) {
    const auto answer = remote_.Write(&Stub::Restore, request);
    if (absl::IsUnknown(answer.status())) {
      answer_lost_ = true;
      first_answer_lost_ |= !request.resume();
      if (++lost_in_a_row == kLostAnswersMax) return Stopped(answer.status());
      io_.err << "holdfastctl: no response (" << base::Message(answer.status()) << "); retrying\n";
      continue;
    }
    if (!answer.ok()) {
      // There may be nothing to resume, because the last batch was the one whose response was lost,
      // or because another client ran it.
      const bool over = request.resume() && absl::IsFailedPrecondition(answer.status());
      if (!over || !IsWhole()) return Stopped(answer.status());
      answer_lost_ = true;
      last_revision_ = 0;
      return Done();
    }
    lost_in_a_row = 0;
    Count(*answer);
    if (!answer->has_unfinished()) return Done();
    in_parts_ = true;
    prefix_ = answer->unfinished().prefix();
    request.set_prefix(prefix_);
    request.set_resume(true);
    last_words.Set(InterruptedText());
    if (parts_done_ == 1)
      io_.err << "If this is interrupted, resume with: " << ResumeLine() << "\n";
    if (KeysIn(answer->tally()) == 1 && plan_.parts() > kPlanKeysShown &&
        answer->unfinished().keys_done() % kKeysAReport != 0)
      continue;
    io_.err << fmt::format("Batch committed as revision {}: {} so far.\n", answer->revision(),
                           Counted(answer->unfinished().keys_done(), "key"));
  }
}

void Restoration::Count(const v1::RestoreResponse& answer) {
  header_ = answer.header();
  if (answer.revision() == 0) return;
  ++parts_done_;
  last_revision_ = answer.revision();
  if (first_revision_ == 0) {
    first_revision_ = answer.first_revision() != 0 ? answer.first_revision() : answer.revision();
  }
  done_.set_added(done_.added() + answer.tally().added());
  done_.set_changed(done_.changed() + answer.tally().changed());
  done_.set_removed(done_.removed() + answer.tally().removed());
  done_.set_leased(done_.leased() + answer.tally().leased());
}

bool Restoration::IsWhole() {
  v1::RestoreRequest request = PlannedRequest();
  request.set_dry_run(true);
  request.set_limit(1);
  const auto rest = remote_.Read(&Stub::Restore, request);
  return rest.ok() && rest->parts() == 0;
}

bool Restoration::IsOnRecord() {
  const std::optional<v1::Repair> repair = remote_.Unfinished(prefix_);
  return repair.has_value() && repair->to_revision() == plan_.to_revision();
}

// Looks in the history for the revision whose response was lost. If a single revision did the whole
// revert, the command can suggest an undo of it, as usual.
void Restoration::FindLostRevision() {
  using Note = command::v1::Note;
  v1::HistoryRequest request;
  request.set_prefix(args_.prefix);
  request.set_one_key(args_.one_key);
  request.set_keys(1);
  const auto page = remote_.Read(&Stub::History, request);
  if (!page.ok() || page->revisions().empty()) return;
  const int64_t planned_at = plan_.header().revision();
  if (page->more() && page->revisions().rbegin()->revision() > planned_at) return;
  int64_t found = 0;
  for (const v1::Revision& one : page->revisions()) {
    const bool fits = one.note().kind() == (undone_ != 0 ? Note::UNDO : Note::ROLLBACK) &&
                      one.note().revision() == (undone_ != 0 ? undone_ : plan_.to_revision());
    if (!fits || one.revision() <= planned_at) continue;
    if (std::exchange(found, one.revision()) != 0) return;
  }
  if (found == 0) return;
  first_revision_ = last_revision_ = found;
  first_answer_lost_ = false;
}

ExitCode Restoration::Done() {
  if (first_answer_lost_ && !in_parts_) FindLostRevision();
  if (last_revision_ == 0 && !answer_lost_ && !in_parts_) {
    return Leave(kOk, "nothing was changed: the keys already have the target values");
  }
  if (in_parts_ && grouping_ == v1::KEY_BY_KEY) {
    io_.err << "If the guards of mirrors reject these changes: "
            << LineAbout(common_, "accept", {prefix_}) << "\n";
  }
  if (in_parts_ && undone_ != 0) {
    io_.err << fmt::format(
        "To revert this takes a rollback, which also reverts later writes to {}.\n",
        ScopeText({prefix_}));
  }
  if (common_.json) {
    using nlohmann::json;
    const auto known = [](bool is, const json& value) { return is ? value : json(nullptr); };
    io_.out << SafeJson({{"header", HeaderJson(header_)},
                         {"plan", PlanAsJson()},
                         {"changed", true},
                         {"first_revision", known(!first_answer_lost_, first_revision_)},
                         {"revision", known(last_revision_ != 0, last_revision_)},
                         {"tally", known(!answer_lost_, TallyJson(done_))},
                         {"take_back", TakeBackLine()}})
            << "\n";
  } else {
    std::string out = "Done";
    if (last_revision_ != 0 && !first_answer_lost_) {
      out += in_parts_ ? fmt::format(", in batches from revision {} to {}", first_revision_,
                                     last_revision_)
                       : fmt::format(", as revision {}", last_revision_);
    }
    if (!answer_lost_) out += (args_.resume ? "; in the resumed part: " : ": ") + TallyText(done_);
    io_.out << out << ".\nTo revert: " << TakeBackLine() << "\n";
  }
  io_.out << std::flush;
  return kOk;
}

ExitCode Restoration::Stopped(const absl::Status& why) {
  io_.err << "holdfastctl: " << base::Message(why) << "\n";
  if (!in_parts_ && !answer_lost_) {
    io_.err << "holdfastctl: nothing was changed\n";
    return ExitCodeOf(why);
  }
  if (!in_parts_) {
    io_.err << "holdfastctl: " << DoubtText();
    return kMaybeCommitted;
  }
  io_.err << fmt::format(
      "holdfastctl: the {} is partly done{}\n", name(),
      answer_lost_ ? ", unless a batch whose response was lost has finished it" : "");
  const bool replaced = (absl::IsAborted(why) || absl::IsFailedPrecondition(why)) && !IsOnRecord();
  if (replaced) {
    io_.err << "    To start again: " << PlannedLine(force_) << "\n";
  } else {
    // OutOfRange means that the target revision was compacted, so it cannot be resumed.
    if (!absl::IsOutOfRange(why)) io_.err << "    To resume: " << ResumeLine() << "\n";
    io_.err << "    To abandon: " << LineAbout(common_, "rollback", {prefix_}, "--abandon") << "\n";
  }
  io_.err << "    To revert: " << TakeBackLine() << "\n";
  return parts_done_ > 0 || answer_lost_ ? kMaybeCommitted : ExitCodeOf(why);
}

v1::RestoreRequest Restoration::PlannedRequest() const {
  v1::RestoreRequest request;
  request.set_prefix(args_.prefix);
  request.set_one_key(args_.one_key);
  request.set_force(force_);
  request.set_in_parts(true);
  request.set_grouping(grouping_);
  if (undone_ != 0) {
    request.set_undo(undone_);
  } else {
    request.mutable_to()->set_revision(plan_.to_revision());
  }
  return request;
}

std::string Restoration::GroupingOption() const {
  if (grouping_ == v1::KEY_BY_KEY) return " --key-by-key";
  return grouping_ == v1::KEYS_TOGETHER ? " --keys-together" : "";
}

std::string Restoration::RollbackTo(const Scope& keys, int64_t revision) const {
  return LineAbout(common_, "rollback", keys, fmt::format("--to {}{}", revision, GroupingOption()));
}

std::string Restoration::PlannedLine(bool force) const {
  if (undone_ == 0) return RollbackTo(scope(), plan_.to_revision());
  return UndoLine(undone_, base::Trim((force ? "--force" : "") + GroupingOption()));
}

// The command includes the prefix, because the user may have permissions only for that prefix.
std::string Restoration::UndoLine(int64_t revision, std::string_view options) const {
  const std::string command = fmt::format("undo {}", revision);
  if (!args_.prefix.empty()) return LineAbout(common_, command, scope(), options);
  return fmt::format("{} {}{}{}", common_.program, command, options.empty() ? "" : " ", options);
}

std::string Restoration::TakeBackLine() const {
  if (first_answer_lost_) return RollbackTo(scope(), plan_.header().revision());
  if (in_parts_) return RollbackTo({prefix_}, first_revision_ - 1);
  return UndoLine(last_revision_, "");
}

std::string Restoration::DoubtText() const {
  if (in_parts_) {
    return fmt::format("the {} may be partly done\n    To resume: {}\n", name(), ResumeLine());
  }
  return fmt::format(
      "the {} was sent, and may be {}\n"
      "    To check: {}\n"
      "    To finish it: {}\n",
      name(), plan_.parts() > 1 ? "partly done" : "done", LineAbout(common_, "history", scope()),
      PlannedLine(force_));
}

}  // namespace

ExitCode TakeBack(const Common& common, const ChangesArgs& args, Io io) {
  auto remote = ChangesRemote::Open(common, args.work);
  if (!remote.ok()) return Complain(remote.status(), io.err);
  Restoration restoration(&common, &args, io, &*remote);
  const ExitCode code = restoration.Run();
  if (code != kOk || args.dry_run || args.resume || !restoration.IsRollback()) return code;
  // Earlier rollouts must not change the keys again, including those that the rollback did not have
  // to write (Rollout S14).
  return OverruleRollouts(common,
                          {args.one_key ? Op::Delete(args.prefix) : Op::DeletePrefix(args.prefix)},
                          restoration.revision(), io);
}

}  // namespace holdfast::ctl
