// Implements holdfastctl rollback and undo: a dry run, a confirmation, and then one batch after
// another (Changes H4 to H7). The member makes the plan and its warnings (Changes H14).
//
// A call whose response is lost is sent again, which is safe. But the second response describes
// only what was left to do: "nothing to change" and "nothing to resume" may both mean that the
// first call succeeded. After a lost response, the command therefore never reports a definite
// failure, and prints no key counts.
#include <algorithm>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include <fmt/format.h>
#include <nlohmann/json.hpp>

#include "base/strings.h"
#include "base/user_text.h"
#include "ctl/changes/changes_command.h"
#include "ctl/common/interrupt_message.h"
#include "ctl/output/changes_json.h"
#include "ctl/output/changes_text.h"
#include "ctl/output/shown_values.h"
#include "ctl/rollouts/rollout_commands.h"
#include "ctl/writes/changes_remote.h"
#include "ctl/writes/served.h"

namespace holdfast::ctl {
namespace {

// How much of the dry run the preview shows. `diff` shows everything.
constexpr int64_t kPlanKeysShown = 20;
constexpr size_t kPlanLinesPerKey = 40;
constexpr size_t kRefusalBytesShown = 1000;
// If each batch has one key, progress is printed once per this many keys.
constexpr int64_t kKeysPerProgressLine = 500;
// The command gives up after this many consecutive lost responses.
constexpr int kLostResponsesMax = 5;

int64_t KeysIn(const v1::Tally& tally) { return tally.added() + tally.changed() + tally.removed(); }

std::string SkippedText(const v1::KeyList& skipped) {
  if (skipped.count() == 0) return "";
  return fmt::format("Skipped: {}.\n{}", Pluralize(skipped.count(), "key"), KeyListText(skipped));
}

class RevertCommand {
 public:
  RevertCommand(const Common* common, const ChangesArgs* args, Io io, ChangesRemote* remote)
      : common_(*common), args_(*args), io_(io), remote_(*remote), prefix_(args->prefix) {}

  ExitCode Run();
  bool IsRollback() const { return undone_ == 0; }
  // Returns a revision at which the keys had their planned values.
  uint64_t revision() const { return static_cast<uint64_t>(header_.revision()); }
  // Returns an operation that names the keys of the scope.
  Op KeysOfScope() const {
    return args_.one_key ? Op::Delete(args_.prefix) : Op::DeletePrefix(args_.prefix);
  }
  // Reports what the mirrors do with the result. REQUIRES: Run has succeeded.
  ExitCode AskMirrors() const;

 private:
  using Stub = ChangesRemote::Stub;

  absl::Status Plan();
  void ShowPlan(bool asks);
  std::string PlanText(Values values) const;
  nlohmann::json PlanAsJson() const { return PlanJson(plan_, undone_, values_); }
  // Prints the result of a run that has changed nothing, and returns `code`.
  ExitCode FinishUnchanged(ExitCode code, std::string_view message);
  ExitCode Execute();
  void ShowNewlySkipped(const v1::KeyList& skipped);
  void RecordBatch(const v1::RestoreResponse& response);
  bool IsComplete();
  // Returns whether the store still lists this revert as unfinished. If not, another client has
  // abandoned it, or has started another rollback of the prefix.
  bool IsStillUnfinished();
  void FindLostRevision();
  ExitCode ReportDone();
  ExitCode ReportFailure(const absl::Status& why);

  // Returns the request that starts the planned revert from the beginning.
  v1::RestoreRequest PlannedRequest() const;
  std::string GroupingOption() const;
  std::string RollbackTo(const Scope& keys, int64_t revision) const;
  std::string PlannedLine(bool force) const;
  std::string UndoLine(int64_t revision, std::string_view options) const;
  std::string RevertLine() const;
  std::string ResumeLine() const {
    return SuggestedCommand(common_, "rollback", {prefix_}, "--resume");
  }
  // Returns what to tell the user while the outcome of a call is unknown.
  std::string UnknownOutcomeText() const;
  std::string InterruptedText() const {
    return "holdfastctl: interrupted; " + UnknownOutcomeText();
  }
  Scope scope() const { return {args_.prefix, args_.one_key}; }
  const char* name() const { return undone_ != 0 ? "undo" : "rollback"; }

  const Common& common_;
  const ChangesArgs& args_;
  const Io io_;
  ChangesRemote& remote_;
  const Values values_ = ValuesOfOutput(args_.show_secrets, io_);

  v1::RestoreResponse plan_;
  std::set<std::string> shown_as_skipped_;
  etcdserverpb::ResponseHeader header_;  // From the last response.
  int64_t undone_ = args_.undo;          // The revision to undo, or 0 for a rollback.
  bool force_ = args_.force;
  v1::Grouping grouping_ = args_.grouping;

  std::string prefix_;              // The store lists the unfinished revert under this prefix.
  bool in_batches_ = args_.resume;  // Whether the revert was unfinished at any time.
  int64_t batches_done_ = 0;        // The batches of this run whose responses arrived.
  int64_t first_revision_ = 0;
  int64_t last_revision_ = 0;
  v1::Tally done_;
  bool response_lost_ = false;        // If set, the counts in `done_` may be too low.
  bool first_response_lost_ = false;  // If set, `first_revision_` may be too high.
};

ExitCode RevertCommand::Run() {
  const absl::Status planned = Plan();
  if (absl::IsUnimplemented(planned)) {
    io_.err << fmt::format(
        "holdfastctl: {}\nholdfastctl: nothing was changed: a member of release 1.0.0 "
        "cannot tell whether this {} gives revoked access back, so use an upgraded one as the "
        "endpoint\n",
        base::Message(planned), name());
    return kRefused;
  }
  if (!planned.ok()) return ReportChangeError(planned, args_, io_);
  const bool asks = !args_.dry_run && !args_.yes && io_.terminal;
  ShowPlan(asks);
  if (!plan_.refusal().empty()) {
    return FinishUnchanged(
        kRefused,
        "nothing was changed. " + base::EscapeForMessage(plan_.refusal(), kRefusalBytesShown));
  }
  // A resumed revert runs even with no keys left, because its progress record must be removed.
  const bool writes = plan_.parts() > 0 || args_.resume;
  if (!writes && plan_.rollouts().empty()) return FinishUnchanged(kOk, "");
  if (plan_.changed_since() > 0 && !force_) {
    return FinishUnchanged(kRefused, "nothing was changed. To overwrite those later changes too: " +
                                         PlannedLine(true));
  }
  if (args_.dry_run) return FinishUnchanged(kOk, "dry run: nothing was changed");
  if (!args_.yes && !asks) {
    return FinishUnchanged(
        kUsage,
        "nothing was changed: there is no terminal to ask for confirmation; add --yes to proceed");
  }
  if (asks && !SaysYes(io_)) return FinishUnchanged(kUsage, "nothing was changed");
  return writes ? Execute() : FinishUnchanged(kOk, "");
}

void RevertCommand::ShowPlan(bool asks) {
  // If the user is asked to confirm, the preview goes to standard error, so that it is visible even
  // if standard output is redirected.
  if (asks) {
    io_.err << PlanText(Values::kShown);
  } else {
    if (values_ == Values::kHidden && !plan_.differences().empty()) io_.err << kValuesAreHidden;
    if (!common_.json) io_.out << PlanText(values_) << std::flush;
  }
  for (const v1::KeyList::Key& one : plan_.skipped().keys()) shown_as_skipped_.insert(one.key());
  if (plan_.has_revived()) {
    io_.err << fmt::format("holdfastctl: warning: this may give revoked access back, in {}:\n{}",
                           Pluralize(plan_.revived().count(), "key"), KeyListText(plan_.revived()));
  }
  io_.err << WarningsText(plan_.warnings());
}

absl::Status RevertCommand::Plan() {
  v1::RestoreRequest request = PlannedRequest();
  if (undone_ == 0) *request.mutable_to() = args_.to;
  if (args_.resume) request.set_resume(true);
  request.set_dry_run(true);
  request.set_limit(kPlanKeysShown);
  request.set_hide_hashes(!args_.show_secrets);
  auto plan = args_.dry_run ? remote_.ReadOrStale(&Stub::Revert, request, io_.err)
                            : remote_.Read(&Stub::Revert, request);
  if (!plan.ok()) return plan.status();
  plan_ = *std::move(plan);
  header_ = plan_.header();
  if (!args_.resume) return absl::OkStatus();
  const std::optional<v1::Repair> unfinished_rollback =
      plan_.has_unfinished() ? plan_.unfinished() : remote_.FindUnfinishedRollback(prefix_);
  if (!unfinished_rollback.has_value()) {
    return absl::UnavailableError("the unfinished rollback no longer exists: see `status`");
  }
  undone_ = unfinished_rollback->undo() ? unfinished_rollback->to_revision() + 1 : 0;
  force_ = unfinished_rollback->force();
  grouping_ = unfinished_rollback->grouping();
  first_revision_ = unfinished_rollback->first_revision();
  return absl::OkStatus();
}

std::string RevertCommand::PlanText(Values values) const {
  const command::v1::Note* const revision_info = plan_.has_to_note() ? &plan_.to_note() : nullptr;
  std::string out = fmt::format("{} {}", args_.resume ? "The rest of the" : "The", name());
  const std::string within =
      args_.prefix.empty() ? "" : fmt::format(", in {},", ScopeText(scope()));
  out += undone_ != 0
             ? fmt::format("{} of\n{}", within, RevisionMetadataText(undone_, revision_info))
             : fmt::format(" of {} to\n{}", ScopeText(scope()),
                           RevisionMetadataText(plan_.to_revision(), revision_info));
  out += "\n";
  for (const v1::Difference& one : plan_.differences())
    out += DifferenceText(one, values, kPlanLinesPerKey);
  const v1::Tally& tally = plan_.tally();
  if (const int64_t more = KeysIn(tally) - plan_.differences_size(); more > 0) {
    const int64_t from = undone_ != 0 ? undone_ : plan_.header().revision();
    const std::string diff = fmt::format("diff {} {}", from, plan_.to_revision());
    out += fmt::format("And {}: {}\n", Pluralize(more, "more key"),
                       SuggestedCommand(common_, diff, scope()));
  }
  if (!plan_.differences().empty()) out += "\n";
  for (const v1::Conflict& one : plan_.conflicts()) {
    out +=
        fmt::format("{} was changed since, in {}", ScopeText({one.key()}),
                    RevisionMetadataText(one.revision(), one.has_note() ? &one.note() : nullptr));
  }
  if (plan_.changed_since() > 0) {
    out += fmt::format("Changed since: {}.\n", Pluralize(plan_.changed_since(), "key"));
  }
  out += SkippedText(plan_.skipped());
  if (plan_.skipped().count() > tally.leased()) {
    out +=
        fmt::format("A rollback gives no access back. To revert such a change: {} undo REVISION\n",
                    common_.program);
  }
  if (KeysIn(tally) == 0) return out + "No key has to be changed.\n";
  return out + fmt::format("To do: {} to add, {} to change, {} to remove; in {}.\n",
                           Pluralize(tally.added(), "key"), tally.changed(), tally.removed(),
                           plan_.parts() > 1
                               ? fmt::format("{} batches, one revision each", plan_.parts())
                               : "one revision");
}

ExitCode RevertCommand::FinishUnchanged(ExitCode code, std::string_view message) {
  if (common_.json) {
    io_.out << SafeJson(
                   {{"header", HeaderJson(header_)}, {"plan", PlanAsJson()}, {"changed", false}})
            << "\n"
            << std::flush;
  }
  if (!message.empty()) io_.err << "holdfastctl: " << message << "\n";
  return code;
}

ExitCode RevertCommand::Execute() {
  v1::RestoreRequest request = PlannedRequest();
  if (args_.resume) request.set_resume(true);
  request.set_resume_to(plan_.to_revision());
  request.set_why(common_.why);
  request.set_seen_revision(args_.yes ? 0 : plan_.header().revision());
  InterruptMessage interrupt_message(InterruptedText());
  int lost_in_a_row = 0;
  while (true) {
    const auto response = remote_.Write(&Stub::Revert, request);
    if (absl::IsUnknown(response.status())) {
      response_lost_ = true;
      first_response_lost_ |= !request.resume();
      if (++lost_in_a_row == kLostResponsesMax) return ReportFailure(response.status());
      io_.err << "holdfastctl: no response (" << base::Message(response.status())
              << "); retrying\n";
      continue;
    }
    if (!response.ok()) {
      // There may be nothing to resume, because the last batch was the one whose response was lost,
      // or because another client ran it.
      const bool over = request.resume() && absl::IsFailedPrecondition(response.status());
      if (!over || !IsComplete()) return ReportFailure(response.status());
      response_lost_ = true;
      last_revision_ = 0;
      return ReportDone();
    }
    lost_in_a_row = 0;
    RecordBatch(*response);
    if (!response->has_unfinished()) return ReportDone();
    in_batches_ = true;
    prefix_ = response->unfinished().prefix();
    request.set_prefix(prefix_);
    request.set_resume(true);
    interrupt_message.Set(InterruptedText());
    if (batches_done_ == 1)
      io_.err << "If this is interrupted, resume with: " << ResumeLine() << "\n";
    if (KeysIn(response->tally()) == 1 && plan_.parts() > kPlanKeysShown &&
        response->unfinished().keys_done() % kKeysPerProgressLine != 0)
      continue;
    io_.err << fmt::format("Batch committed as revision {}: {} so far.\n", response->revision(),
                           Pluralize(response->unfinished().keys_done(), "key"));
  }
}

// Access may have been revoked since the preview.
void RevertCommand::ShowNewlySkipped(const v1::KeyList& skipped) {
  v1::KeyList added;
  for (const v1::KeyList::Key& one : skipped.keys()) {
    if (shown_as_skipped_.insert(one.key()).second) *added.add_keys() = one;
  }
  added.set_count(added.keys_size());
  io_.err << SkippedText(added);
}

void RevertCommand::RecordBatch(const v1::RestoreResponse& response) {
  header_ = response.header();
  ShowNewlySkipped(response.skipped());
  if (response.revision() == 0) return;
  ++batches_done_;
  last_revision_ = response.revision();
  if (first_revision_ == 0) {
    first_revision_ =
        response.first_revision() != 0 ? response.first_revision() : response.revision();
  }
  done_.set_added(done_.added() + response.tally().added());
  done_.set_changed(done_.changed() + response.tally().changed());
  done_.set_removed(done_.removed() + response.tally().removed());
  done_.set_leased(done_.leased() + response.tally().leased());
}

bool RevertCommand::IsComplete() {
  v1::RestoreRequest request = PlannedRequest();
  request.set_dry_run(true);
  request.set_limit(1);
  const auto rest = remote_.Read(&Stub::Revert, request);
  return rest.ok() && rest->parts() == 0;
}

bool RevertCommand::IsStillUnfinished() {
  const std::optional<v1::Repair> unfinished_rollback = remote_.FindUnfinishedRollback(prefix_);
  return unfinished_rollback.has_value() &&
         unfinished_rollback->to_revision() == plan_.to_revision();
}

// Looks in the history for the revision whose response was lost. If a single revision did the whole
// revert, the command can suggest an undo of it, as usual.
void RevertCommand::FindLostRevision() {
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
  first_response_lost_ = false;
}

ExitCode RevertCommand::ReportDone() {
  if (first_response_lost_ && !in_batches_) FindLostRevision();
  if (last_revision_ == 0 && !response_lost_ && !in_batches_) {
    return FinishUnchanged(kOk, "nothing was changed: no key is left to revert");
  }
  if (in_batches_ && grouping_ == v1::KEY_BY_KEY) {
    io_.err << "If the guards of mirrors reject these changes: "
            << SuggestedCommand(common_, "accept", {prefix_}) << "\n";
  }
  if (in_batches_ && undone_ != 0) {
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
                         {"first_revision", known(!first_response_lost_, first_revision_)},
                         {"revision", known(last_revision_ != 0, last_revision_)},
                         {"tally", known(!response_lost_, TallyJson(done_))},
                         {"take_back", RevertLine()}})
            << "\n";
  } else {
    std::string out = "Done";
    if (last_revision_ != 0 && !first_response_lost_) {
      out += in_batches_ ? fmt::format(", in batches from revision {} to {}", first_revision_,
                                       last_revision_)
                         : fmt::format(", as revision {}", last_revision_);
    }
    if (!response_lost_)
      out += (args_.resume ? "; in the resumed part: " : ": ") + TallyText(done_);
    io_.out << out << ".\nTo revert: " << RevertLine() << "\n";
  }
  io_.out << std::flush;
  return kOk;
}

ExitCode RevertCommand::AskMirrors() const {
  // After a lost response, only a later read is sure to include the last batch.
  const bool knows_end = last_revision_ != 0 && !response_lost_;
  const int64_t first = first_response_lost_ ? plan_.header().revision() + 1 : first_revision_;
  const StoredWrite write = {.ops = {KeysOfScope()},
                             .revision = knows_end
                                             ? static_cast<uint64_t>(last_revision_)
                                             : std::max(revision(), remote_.fresh().revision()),
                             .first_revision = static_cast<uint64_t>(first),
                             .deleted = done_.removed()};
  return AwaitVerdicts(common_, write, OnRejection::kWarn, values_, io_);
}

ExitCode RevertCommand::ReportFailure(const absl::Status& why) {
  io_.err << "holdfastctl: " << base::Message(why) << "\n";
  if (!in_batches_ && !response_lost_) {
    io_.err << "holdfastctl: nothing was changed\n";
    return ExitCodeOf(why);
  }
  if (!in_batches_) {
    io_.err << "holdfastctl: " << UnknownOutcomeText();
    return kMaybeCommitted;
  }
  io_.err << fmt::format(
      "holdfastctl: the {} is partly done{}\n", name(),
      response_lost_ ? ", unless a batch whose response was lost has finished it" : "");
  const bool replaced =
      (absl::IsAborted(why) || absl::IsFailedPrecondition(why)) && !IsStillUnfinished();
  if (replaced) {
    io_.err << "    To start again: " << PlannedLine(force_) << "\n";
  } else {
    // OutOfRange means that the target revision was compacted, so it cannot be resumed.
    if (!absl::IsOutOfRange(why)) io_.err << "    To resume: " << ResumeLine() << "\n";
    io_.err << "    To abandon: " << SuggestedCommand(common_, "rollback", {prefix_}, "--abandon")
            << "\n";
  }
  io_.err << "    To revert: " << RevertLine() << "\n";
  return batches_done_ > 0 || response_lost_ ? kMaybeCommitted : ExitCodeOf(why);
}

v1::RestoreRequest RevertCommand::PlannedRequest() const {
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

std::string RevertCommand::GroupingOption() const {
  if (grouping_ == v1::KEY_BY_KEY) return " --key-by-key";
  return grouping_ == v1::KEYS_TOGETHER ? " --keys-together" : "";
}

std::string RevertCommand::RollbackTo(const Scope& keys, int64_t revision) const {
  return SuggestedCommand(common_, "rollback", keys,
                          fmt::format("--to {}{}", revision, GroupingOption()));
}

std::string RevertCommand::PlannedLine(bool force) const {
  if (undone_ == 0) return RollbackTo(scope(), plan_.to_revision());
  return UndoLine(undone_, base::Trim((force ? "--force" : "") + GroupingOption()));
}

// The command includes the prefix, because the user may have permissions only for that prefix.
std::string RevertCommand::UndoLine(int64_t revision, std::string_view options) const {
  const std::string command = fmt::format("undo {}", revision);
  if (!args_.prefix.empty()) return SuggestedCommand(common_, command, scope(), options);
  return fmt::format("{} {}{}{}", common_.program, command, options.empty() ? "" : " ", options);
}

std::string RevertCommand::RevertLine() const {
  if (first_response_lost_) return RollbackTo(scope(), plan_.header().revision());
  if (in_batches_) return RollbackTo({prefix_}, first_revision_ - 1);
  return UndoLine(last_revision_, "");
}

std::string RevertCommand::UnknownOutcomeText() const {
  if (in_batches_) {
    return fmt::format("the {} may be partly done\n    To resume: {}\n", name(), ResumeLine());
  }
  return fmt::format(
      "the {} was sent, and may be {}\n"
      "    To check: {}\n"
      "    To finish it: {}\n",
      name(), plan_.parts() > 1 ? "partly done" : "done",
      SuggestedCommand(common_, "history", scope()), PlannedLine(force_));
}

}  // namespace

ExitCode RunRevert(const Common& common, const ChangesArgs& args, Io io) {
  auto remote = ChangesRemote::Open(common, args.call_timeout);
  if (!remote.ok()) return Complain(remote.status(), io.err);
  RevertCommand revert(&common, &args, io, &*remote);
  const ExitCode code = revert.Run();
  if (code != kOk || args.dry_run) return code;
  // Earlier rollouts must not change the keys again, including those that the rollback did not have
  // to write (Rollout S14).
  const ExitCode overruled =
      revert.IsRollback() ? OverruleRollouts(common, {revert.KeysOfScope()}, revert.revision(), io)
                          : kOk;
  return overruled != kOk ? overruled : revert.AskMirrors();
}

}  // namespace holdfast::ctl
