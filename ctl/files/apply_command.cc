#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <optional>
#include <set>
#include <string>
#include <system_error>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include <nlohmann/json.hpp>

#include "base/file.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "ctl/common/interrupt_message.h"
#include "ctl/files/apply_plan.h"
#include "ctl/files/apply_preview.h"
#include "ctl/files/apply_reversals.h"
#include "ctl/files/apply_schemas.h"
#include "ctl/files/directory_tree.h"
#include "ctl/files/file_commands.h"
#include "ctl/output/changes_json.h"
#include "ctl/output/changes_text.h"
#include "ctl/output/shown_values.h"
#include "ctl/rollouts/rollout_commands.h"
#include "ctl/writes/changes_remote.h"
#include "ctl/writes/served.h"
#include "etcd/rpc.grpc.pb.h"
#include "holdfast/rollouts.grpc.pb.h"
#include "protocol/account_changes.h"

namespace holdfast::ctl {
namespace {

// These limit the preview, except with --dry-run, which shows everything.
constexpr int kAppliedKeysShown = 50;
constexpr size_t kAppliedLinesShown = 60;
// With --yes, the command tries again if another client writes to the prefix between the comparison
// and the commit.
constexpr int kApplyAttemptsMax = 5;
constexpr size_t kSourceNameBytesInReason = 50;
constexpr const char* kUseBatches = "add --in-batches if readers may see the change partly done";

absl::Status SourceError(std::string_view /*action*/, const std::string& /*path*/, int error) {
  return absl::InvalidArgumentError(std::generic_category().message(error));
}

absl::StatusOr<FileValues> ReadSourceFile(const FilesArgs& args) {
  const base::OwnedFd file(args.path == "-" ? dup(STDIN_FILENO)
                                            : open(args.path.c_str(), O_RDONLY | O_CLOEXEC));
  if (!file.valid()) return SourceError("", "", errno);
  const std::optional<FileFormat> format = args.format ? args.format : FormatOfName(args.path);
  if (format.value_or(FileFormat::kDirectory) == FileFormat::kDirectory) {
    return absl::InvalidArgumentError(
        "it is not a directory, and its name does not tell its format: add --format json, yaml, "
        "toml, env, properties or consul; or use `holdfastctl put KEY - < FILE` to store it as one "
        "value");
  }
  const auto bytes = base::ReadAll(file.get(), "it", kSourceBytesMax, SourceError);
  return bytes.ok() ? DecodeFile(*format, *bytes, args.document) : bytes.status();
}

absl::StatusOr<FileValues> ReadSource(const FilesArgs& args,
                                      const std::optional<SchemaSource>& schemas) {
  std::error_code error;
  const bool is_directory = args.path != "-" && std::filesystem::is_directory(args.path, error) &&
                            args.format.value_or(FileFormat::kDirectory) == FileFormat::kDirectory;
  if (is_directory && args.document != 0)
    return absl::InvalidArgumentError("--document applies only to a file");
  if (!is_directory && !args.excluded.empty())
    return absl::InvalidArgumentError("--exclude applies only to a directory");
  absl::StatusOr<FileValues> values =
      is_directory ? ReadDirectoryTree(args.path, args.excluded) : ReadSourceFile(args);
  const std::string name = args.path == "-" ? "standard input" : base::EscapeForMessage(args.path);
  if (!values.ok()) return is_directory ? values.status() : About(name, values.status());
  if (is_directory && schemas.has_value()) schemas->RemoveFilesFrom(args.path, &*values);
  if (!values->empty() || args.allow_empty) return values;
  return absl::InvalidArgumentError(
      fmt::format("{} has no keys: add --allow-empty if that is intended", name));
}

class ApplyCommand {
 public:
  ApplyCommand(Common common, const FilesArgs& args, Io io, FileValues source,
               std::optional<SchemaSource> schemas, Client* client, ChangesRemote* remote)
      : common_(std::move(common)),
        args_(args),
        io_(io),
        source_(std::move(source)),
        client_(*client),
        remote_(*remote),
        schemas_(args.prefix, std::move(schemas), remote) {}

  ExitCode Run() {
    for (int attempt = 1;; ++attempt) {
      if (const std::optional<ExitCode> code = Attempt())
        return *code == kOk && args_.wait_for_watch && !args_.dry_run ? AwaitWatch() : *code;
      if (!args_.yes || attempt == kApplyAttemptsMax) break;
      io_.err << "holdfastctl: the prefix has changed meanwhile; comparing again\n";
    }
    return Finish(kRefused, "the prefix has changed meanwhile; nothing was changed: try again");
  }

 private:
  // Compares, asks for confirmation, and commits or proposes the change. Returns nullopt if another
  // client has written to the prefix since it was read.
  std::optional<ExitCode> Attempt();
  absl::Status Compare();
  absl::Status FindRule();
  bool DecidesKeysUnder(const std::string& scope) const;
  // Returns a sentence on what the default guards of mirrors would reject, or "" if there is
  // nothing.
  std::string GuardWarning() const;
  // Returns a line about the keys that are skipped, or "" if there are none.
  std::string SkippedText() const;
  // Returns a refusal that lists the accounts which would gain access, or "" if there are none.
  std::string RegainedAccess() const;
  // Returns how the plan exceeds the limits of a prefix, or "" if it does not.
  std::string LimitViolation() const;
  // Returns why the plan cannot be carried out, or "" if it can.
  std::string Obstacle() const;
  // Returns a string that is equal for equal plans.
  std::string Fingerprint() const;
  void ShowPlan(bool is_question) const;
  nlohmann::json Json() const;
  ExitCode Finish(ExitCode code, std::string_view notice) const;
  absl::StatusOr<ApplyPreview> Preview();
  ExitCode FinishDryRun();
  std::vector<Op> Proposal() const;
  ExitCode Propose() const;
  ExitCode AwaitWatch();
  std::optional<ExitCode> Commit();
  std::optional<ExitCode> CommitWithSchemas();
  ExitCode CommitFailed(const absl::Status& status, size_t bytes) const;
  ExitCode PartlyCommitted(std::string_view cause) const;
  ExitCode ReportCommitted();
  std::string RevertLine() const;
  ExitCode AcceptIfAsked();
  ExitCode AcceptAndOverrule();
  ExitCode RunFollowUps();
  ExitCode AskMirrors(const StoredWrite& write) const;
  std::vector<Op> Changes() const;
  std::vector<Op> WholeSource() const;
  bool FitsOneProposal() const;
  // Returns the part of the plan that is shown, as text or as JSON.
  google::protobuf::RepeatedPtrField<v1::Difference> ShownDifferences() const;
  // Returns true, and prints a notice, if it has hidden anything.
  // `is_question` is set for the preview that a person at the terminal is asked to confirm.
  Values ValuesToShow(bool is_question) const;

  const Common common_;
  const FilesArgs& args_;
  const Io io_;
  FileValues source_;
  Client& client_;
  ChangesRemote& remote_;
  ApplySchemas schemas_;

  ApplyPlan plan_;
  std::vector<etcdserverpb::TxnRequest> txns_;  // Empty if the plan is proposed as a rollout.
  int64_t read_at_ = 0;
  std::vector<int64_t> committed_;  // The revision of each batch.
  bool proposes_ = false;
  bool has_set_schemas_ = false;
  bool passes_guards_ = false;  // It is accepted, or the connected mirrors have no guards.
  google::protobuf::RepeatedPtrField<v1::LimitedPrefix> limited_;  // Those that overlap the prefix.
  std::vector<int64_t> watched_;  // The rollouts that may still revert keys under the prefix.
  // Set if an earlier rollout is not committed yet, and may still change keys that match the
  // source.
  bool follows_rollout_ = false;
  // Set if a committed rollout may still be reverted, with the same effect.
  bool follows_revertible_rollout_ = false;
  std::vector<std::string> staged_parts_;  // The staged prefixes inside the applied one.
  // Those of them whose unfinished rollouts have keys of the source.
  std::set<std::string> busy_parts_;
  std::optional<std::string> busy_scope_;  // The common prefix of the keys of all those rollouts.
  std::vector<std::string> skipped_;       // The source's keys that are temporary in the store.
  bool has_temporary_keys_ = false;
};

absl::Status ApplyCommand::Compare() {
  auto read = client_.Scan(
      args_.prefix,
      ReadOptions::Linearizable().Deadline(common_.timeout).MaxEntries(2 * kSourceKeysMax));
  if (!read.ok()) return read.status();
  // An agent responds even in an outage, during a trial, and while it rejects the newest data.
  if (read->fresh.trial() || read->fresh.superseded() || !read->fresh.Within(2 * common_.timeout)) {
    return absl::UnavailableError(
        "the endpoint is an agent that does not serve the current data; nothing was changed: name "
        "a member");
  }
  read_at_ = static_cast<int64_t>(read->fresh.revision());
  for (const Entry& entry : read->value) {
    if (IsTemporary(entry) && source_.erase(entry.key.substr(args_.prefix.size())) > 0)
      skipped_.push_back(base::EscapeForMessage(entry.key));
  }
  has_temporary_keys_ = std::erase_if(read->value, IsTemporary) > 0;
  plan_ = PlanApply(args_.prefix, read->value, source_, args_.prune);
  txns_.clear();
  if (!proposes_ && (args_.in_batches || plan_.differences.size() <= kAppliedKeysMax)) {
    txns_ = TxnsOfPlan(args_.prefix, plan_, read_at_, args_.in_batches);
  }
  return absl::OkStatus();
}

// Finds out whether the prefix is staged and has active rollouts. Runs before the keys are read, so
// that a rollout cannot be committed unnoticed between the two calls.
absl::Status ApplyCommand::FindRule() {
  proposes_ = common_.staging.propose;
  follows_rollout_ = follows_revertible_rollout_ = false;
  watched_.clear();
  staged_parts_.clear();
  busy_parts_.clear();
  busy_scope_.reset();
  v1::RolloutStatusRequest request;
  request.set_limits(true);
  request.set_schemas(true);
  request.set_prefix(args_.prefix);
  const auto status = remote_.Read(&v1::Rollouts::Stub::Status, request);
  if (absl::IsUnimplemented(status.status())) schemas_.Compare({}, args_.prune);
  if (!status.ok()) {
    return absl::IsUnimplemented(status.status()) ? absl::OkStatus() : status.status();
  }
  schemas_.Compare(status->schemas(), args_.prune);
  limited_ = status->limited();
  if (!common_.staging.push.empty()) return absl::OkStatus();
  for (const auto& staged : status->prefixes()) {
    const bool is_part = !args_.prefix.starts_with(staged.rule().prefix());
    proposes_ |= !is_part;
    if (is_part) staged_parts_.push_back(staged.rule().prefix());
    for (const v1::Rollout& rollout : staged.rollouts()) {
      const std::string& scope = rollout.scope();
      if (!scope.starts_with(args_.prefix) && !args_.prefix.starts_with(scope)) continue;
      if (rollout.state() == v1::Rollout::WATCHING) watched_.push_back(rollout.id());
      if (is_part) {
        if (rollout.state() > v1::Rollout::TRYING || !DecidesKeysUnder(scope)) continue;
        busy_parts_.insert(staged.rule().prefix());
        proposes_ = true;
      }
      if (rollout.state() <= v1::Rollout::WATCHING) {
        std::string& shared = busy_scope_.emplace(busy_scope_.value_or(scope));
        shared.erase(std::ranges::mismatch(shared, scope).in1, shared.end());
      }
      follows_rollout_ |= rollout.state() <= v1::Rollout::TRYING;
      follows_revertible_rollout_ |= rollout.state() == v1::Rollout::WATCHING;
    }
  }
  return absl::OkStatus();
}

bool ApplyCommand::DecidesKeysUnder(const std::string& scope) const {
  return args_.prune || std::ranges::any_of(source_, [&](const auto& file) {
           return (args_.prefix + file.first).starts_with(scope);
         });
}

std::optional<ExitCode> ApplyCommand::Attempt() {
  absl::Status status = FindRule();
  if (status.ok()) status = Compare();
  if (!status.ok()) return Complain(status, io_.err);
  const auto guards_all = [this](const v1::LimitedPrefix& one) {
    return args_.prefix.starts_with(one.limits().prefix()) &&
           one.limits().has_max_delete_percent() && one.limits().has_max_growth();
  };
  passes_guards_ =
      common_.staging.accept || std::any_of(limited_.begin(), limited_.end(), guards_all) ||
      (!DescribeGuardViolation(plan_).empty() &&
       HasOnlyUnguardedMirrors(common_, args_.prefix, static_cast<uint64_t>(read_at_)));
  const bool asks = !args_.dry_run && !args_.yes && io_.terminal && args_.path != "-";
  if (asks || !common_.json) {
    ShowPlan(asks);
  } else {
    io_.err << GuardWarning();
  }
  io_.err << SkippedText();
  const bool differs = !plan_.differences.empty() || schemas_.has_changes();
  if (args_.exit_code) return Finish(differs ? kNotFound : kOk, "");
  if (!differs && !follows_rollout_) {
    return Finish(args_.dry_run ? kOk : RunFollowUps(), "");
  }
  if (const std::string obstacle = Obstacle(); !obstacle.empty()) return Finish(kRefused, obstacle);
  const auto misfits = schemas_.FindRefusal(plan_, common_.staging.accept, io_.err);
  if (!misfits.ok()) return Complain(misfits.status(), io_.err);
  if (!misfits->empty()) return Finish(kRefused, *misfits);
  if (!common_.staging.retry) {
    const absl::StatusOr<std::string> reversal = FindReversal(args_.prefix, plan_, remote_);
    if (!reversal.ok()) return Complain(reversal.status(), io_.err);
    if (!reversal->empty()) return Finish(kRefused, *reversal);
    if (const std::string regained = RegainedAccess(); !regained.empty())
      return Finish(kRefused, regained);
  }
  if (args_.dry_run) return FinishDryRun();
  if (!args_.yes && !asks) {
    return Finish(
        kUsage,
        "nothing was changed: there is no terminal to ask for confirmation; add --yes to proceed");
  }
  if (asks && !SaysYes(io_)) return Finish(kUsage, "nothing was changed");
  if (asks) {
    // Compares again after the prompt, because the transaction's compare does not detect a
    // deletion, and a proposal has no compare.
    const std::string confirmed = Fingerprint();
    if (status = FindRule(); status.ok()) status = Compare();
    if (!status.ok()) return Complain(status, io_.err);
    if (Fingerprint() != confirmed) return std::nullopt;
  }
  if (schemas_.has_changes()) return CommitWithSchemas();
  return proposes_ ? Propose() : Commit();
}

std::string ApplyCommand::GuardWarning() const {
  const std::string part = passes_guards_ ? "" : DescribeGuardViolation(plan_);
  return part.empty() ? "" : fmt::format("Mirrors may reject {}, unless you add --accept.\n", part);
}

std::string ApplyCommand::RegainedAccess() const {
  std::string text;
  for (const v1::Difference& one : plan_.differences) {
    const std::string regained =
        protocol::AccessRegained(one.key(), one.before().value(), one.after().value());
    if (!regained.empty()) text += KeyReasonText(one.key(), regained);
  }
  if (text.empty()) return "";
  return fmt::format(
      "if the source is older than the accounts, it restores access that was revoked:\n{}"
      "Nothing was changed. Correct the source, or apply it once with --retry",
      text);
}

std::string ApplyCommand::SkippedText() const {
  if (skipped_.empty()) return "";
  return fmt::format(
      "holdfastctl: warning: skipped {} of the source, such as {}, because the stored key has a "
      "lease or an expiry\n",
      Pluralize(std::ssize(skipped_), "key"), skipped_.front());
}

std::string ApplyCommand::LimitViolation() const {
  const auto& txns = proposes_ ? TxnsOfPlan(args_.prefix, plan_, read_at_, false) : txns_;
  for (const v1::LimitedPrefix& one : limited_) {
    if (std::string why = DescribeLimitViolation(plan_, txns, one, common_.staging.accept);
        !why.empty())
      return why;
  }
  return "";
}

std::string ApplyCommand::Obstacle() const {
  for (const std::string& part : busy_parts_) {
    const auto is_inside = [&](const v1::Difference& one) { return one.key().starts_with(part); };
    if (busy_parts_.size() == 1 && std::ranges::all_of(plan_.differences, is_inside)) continue;
    return fmt::format(
        "a rollout of {} is not committed yet, and could change keys of the source later; nothing "
        "was changed: apply that prefix by itself, or wait for its rollout",
        base::EscapeForMessage(part));
  }
  if (has_temporary_keys_ && args_.prune && (follows_rollout_ || follows_revertible_rollout_)) {
    return "during a rollout, --prune would also remove the keys with a lease or an expiry; "
           "nothing "
           "was changed: wait for its end";
  }
  if (txns_.empty() && plan_.differences.size() > kAppliedKeysMax) {
    return fmt::format(
        "one revision can change at most {} keys; nothing was changed: {}", kAppliedKeysMax,
        proposes_ ? "a rollout cannot be split, so apply the source in parts" : kUseBatches);
  }
  // The cluster itself refuses a single transaction, but batches would be partly committed.
  if (std::string why = txns_.size() > 1 ? LimitViolation() : ""; !why.empty()) return why;
  // A mirror's guard checks each batch separately, and could let most of a mass deletion pass.
  if (txns_.size() > 1 && !passes_guards_ && IsMassDeletion(plan_)) {
    return "batches would hide this mass deletion from the guards of mirrors; nothing was changed: "
           "add --accept if it is intended";
  }
  return "";
}

std::string ApplyCommand::Fingerprint() const {
  std::string all = fmt::format("{} {} ", proposes_, follows_rollout_) + schemas_.Fingerprint();
  for (const v1::Difference& one : plan_.differences) one.AppendToString(&all);
  return all;
}

google::protobuf::RepeatedPtrField<v1::Difference> ApplyCommand::ShownDifferences() const {
  const int count = args_.dry_run ? plan_.differences.size()
                                  : std::min(plan_.differences.size(), kAppliedKeysShown);
  return {plan_.differences.begin(), plan_.differences.begin() + count};
}

Values ApplyCommand::ValuesToShow(bool is_question) const {
  return args_.keys_only ? Values::kHidden : ValuesOfOutput(args_.show_secrets || is_question, io_);
}

void ApplyCommand::ShowPlan(bool is_question) const {
  std::ostream& to = is_question ? io_.err : io_.out;
  const auto shown = ShownDifferences();
  const Values values = ValuesToShow(is_question);
  if (values == Values::kHidden && !args_.keys_only && !shown.empty()) io_.err << kValuesAreHidden;
  for (const v1::Difference& one : shown)
    to << DifferenceText(one, values, args_.dry_run ? SIZE_MAX : kAppliedLinesShown);
  if (const int more = plan_.differences.size() - shown.size(); more > 0) {
    to << fmt::format("And {}; --dry-run shows all.\n", Pluralize(more, "more key"));
  }
  to << schemas_.Text();
  const v1::Tally& tally = plan_.tally;
  to << (plan_.differences.empty()
             ? fmt::format("No key has to be changed; {} unchanged.\n", plan_.unchanged)
             : fmt::format("To do: {} to add, {} to change, {} to remove; {} unchanged.\n",
                           Pluralize(tally.added(), "key"), tally.changed(), tally.removed(),
                           plan_.unchanged));
  if (plan_.not_in_source > 0) {
    to << fmt::format("Not in the source, and removed only with --prune: {}.\n",
                      Pluralize(plan_.not_in_source, "key"));
  }
  to << GuardWarning();
  if (txns_.size() > 1) {
    to << fmt::format("This takes {} revisions, so readers can see it partly done.\n",
                      txns_.size());
  }
  if (follows_rollout_) {
    to << "An earlier rollout is not committed yet, so the whole source is proposed after it.\n";
  } else if (proposes_ && !plan_.differences.empty()) {
    to << "The prefix is staged, so this is proposed as a rollout.\n";
  }
  to << std::flush;
}

nlohmann::json ApplyCommand::Json() const {
  const Values values = ValuesToShow(/*is_question=*/false);
  nlohmann::json differences = nlohmann::json::array();
  for (const v1::Difference& one : ShownDifferences())
    differences.push_back(DifferenceJson(one, values));
  nlohmann::json result = {{"changed", !committed_.empty() || has_set_schemas_},
                           {"revision", committed_.empty() ? read_at_ : committed_.back()},
                           {"batches", committed_},
                           {"partly_done", !committed_.empty() && committed_.size() < txns_.size()},
                           {"tally", TallyJson(plan_.tally)},
                           {"unchanged", plan_.unchanged},
                           {"not_in_source", plan_.not_in_source},
                           {"differences", differences}};
  if (!args_.schemas.empty()) result["schemas"] = schemas_.Json();
  if (values == Values::kHidden) result["masked"] = true;
  return result;
}

ExitCode ApplyCommand::Finish(ExitCode code, std::string_view notice) const {
  if (common_.json) io_.out << SafeJson(Json()) << "\n" << std::flush;
  if (!notice.empty()) io_.err << "holdfastctl: " << notice << "\n";
  return code;
}

std::vector<Op> ApplyCommand::Changes() const {
  std::vector<Op> changes;
  for (const v1::Difference& one : plan_.differences) {
    changes.push_back(one.has_after() ? Op::Put(one.key(), one.after().value())
                                      : Op::Delete(one.key()));
  }
  return changes;
}

std::vector<Op> ApplyCommand::Proposal() const {
  const bool whole = follows_rollout_ || (follows_revertible_rollout_ && FitsOneProposal());
  return whole ? WholeSource() : Changes();
}

absl::StatusOr<ApplyPreview> ApplyCommand::Preview() {
  if (std::string why = LimitViolation(); !why.empty()) return ApplyPreview{.refusal = why};
  for (const std::string& part : staged_parts_) {
    const auto is_inside = [&](const v1::Difference& one) { return one.key().starts_with(part); };
    if (proposes_ || std::ranges::none_of(plan_.differences, is_inside)) continue;
    return ApplyPreview{.refusal = fmt::format("{} is staged: apply that prefix by itself",
                                               base::EscapeForMessage(part))};
  }
  return PreviewApply(common_, proposes_ ? Proposal() : Changes(), txns_, remote_);
}

ExitCode ApplyCommand::FinishDryRun() {
  const absl::StatusOr<ApplyPreview> preview = Preview();
  if (!preview.ok()) return Complain(preview.status(), io_.err);
  if (!preview->warning.empty()) io_.err << "holdfastctl: warning: " << preview->warning << "\n";
  if (preview->refusal.empty()) return Finish(kOk, "dry run: nothing was changed");
  return Finish(kRefused, "dry run: the change would be refused: " + preview->refusal);
}

ExitCode ApplyCommand::Propose() const {
  const std::vector<Op> changes = Proposal();
  if (changes.empty()) return Finish(kOk, "");
  return ProposeChanges(
      common_, changes, io_, /*keeps_halts=*/true,
      args_.wait_for_watch ? v1::Rollout::WATCHING : v1::Rollout::TRYING,
      [&](uint64_t revision) { return AskMirrors({.ops = changes, .revision = revision}); });
}

// An earlier run may have committed the same files, and an undo ends a watch without a failure. So
// this waits for any watch of the prefix, and then lets the keys themselves decide.
ExitCode ApplyCommand::AwaitWatch() {
  if (!proposes_ && watched_.empty()) return kOk;
  absl::Status status = FindRule();
  if (status.ok()) status = Compare();
  if (status.ok() && plan_.differences.empty() && !watched_.empty()) {
    for (const int64_t id : watched_) status.Update(AwaitEndOfWatch(remote_, id, io_));
    if (status.ok()) status = Compare();
  }
  if (!status.ok()) {
    io_.err << "holdfastctl: it is unknown whether the change stays: " << base::Message(status)
            << "\n";
    return kMaybeCommitted;
  }
  if (plan_.differences.empty()) return kOk;
  io_.err << fmt::format("holdfastctl: {} was reverted or changed during the watch time: see {}\n",
                         base::EscapeForMessage(plan_.differences[0].key()),
                         SuggestedCommand(common_, "history", {args_.prefix}));
  return kRefused;
}

std::optional<ExitCode> ApplyCommand::Commit() {
  if (txns_.size() > 1) {
    io_.err << fmt::format(
        "Keep this command in case of an interruption, because a second run can "
        "only revert its own batches: {}\n",
        SuggestedRollback(common_, {args_.prefix}, read_at_));
  }
  remote_.SetReason(common_.why);
  std::optional<InterruptMessage> interrupt_message(
      std::in_place, fmt::format("holdfastctl: interrupted; the change may {}: apply it again\n",
                                 txns_.size() > 1 ? "be partly done" : "have been committed"));
  for (etcdserverpb::TxnRequest& txn : txns_) {
    txn.set_holdfast_push(common_.staging.push);
    txn.set_holdfast_accept(common_.staging.accept);
    const auto response = remote_.Write(&etcdserverpb::KV::Stub::Txn, txn);
    if (response.ok() && response->succeeded()) {
      committed_.push_back(response->header().revision());
    } else if (!committed_.empty()) {
      return PartlyCommitted(response.ok() ? "the prefix has changed meanwhile"
                                           : base::Message(response.status()));
    } else if (response.ok()) {
      return std::nullopt;
    } else {
      return CommitFailed(response.status(), txn.ByteSizeLong());
    }
  }
  interrupt_message.reset();
  return ReportCommitted();
}

// Batches and rollouts take several revisions, so the schemas come first.
std::optional<ExitCode> ApplyCommand::CommitWithSchemas() {
  const bool is_one_revision = !proposes_ && txns_.size() == 1;
  const auto revision = schemas_.Commit(common_, is_one_revision ? &plan_ : nullptr, read_at_);
  if (!revision.ok())
    return CommitFailed(revision.status(), is_one_revision ? txns_[0].ByteSizeLong() : 0);
  if (*revision == 0) return std::nullopt;
  has_set_schemas_ = true;
  if (!common_.json) {
    io_.out << fmt::format(
        "The schemas are set, as revision {}.{}\n", *revision,
        plan_.differences.empty() ? "" : " They stay if the values are reverted.");
  }
  if (is_one_revision) {
    committed_.push_back(*revision);
    return ReportCommitted();
  }
  if (plan_.differences.empty() && !follows_rollout_) return Finish(RunFollowUps(), "");
  return proposes_ ? Propose() : Commit();
}

ExitCode ApplyCommand::CommitFailed(const absl::Status& status, size_t bytes) const {
  if (IsRequestTooLarge(status) && bytes > 0) {
    const auto size_of = [](const v1::Difference& one) { return one.after().size(); };
    const v1::Difference& largest = *std::ranges::max_element(plan_.differences, {}, size_of);
    const std::string other_way =
        std::cmp_greater(size_of(largest), kApplyBatchBytesMax)
            ? fmt::format(", or leave out {}, which has {} bytes",
                          base::EscapeForMessage(largest.key()), size_of(largest))
        : args_.in_batches ? ""
                           : fmt::format(", or {}", kUseBatches);
    return Finish(
        kRefused,
        fmt::format("{} has {} bytes, which is more than the members' "
                    "--max-request-bytes; nothing was changed: raise that flag{}",
                    txns_.size() > 1 ? "the largest batch" : "the change", bytes, other_way));
  }
  io_.err << "holdfastctl: " << base::Message(status) << "\n";
  if (!absl::IsUnknown(status)) {
    return Finish(absl::IsUnavailable(status) ? kUnavailable : kRefused,
                  has_set_schemas_ ? "only the schemas were changed" : "nothing was changed");
  }
  io_.err << "holdfastctl: the change was sent, and may have been committed: it is safe to apply "
             "it again\n";
  return kMaybeCommitted;
}

ExitCode ApplyCommand::PartlyCommitted(std::string_view cause) const {
  io_.err << "holdfastctl: " << cause << "\n";
  return Finish(kMaybeCommitted,
                fmt::format("the change is partly done, with at least {} of {} batches: remove the "
                            "cause, and apply it again. A rollback would also revert what others "
                            "have written meanwhile",
                            committed_.size(), txns_.size()));
}

std::string ApplyCommand::RevertLine() const {
  return committed_.size() == 1
             ? SuggestedCommand(common_, fmt::format("undo {}", committed_[0]), {args_.prefix})
             : SuggestedRollback(common_, {args_.prefix}, committed_[0] - 1);
}

ExitCode ApplyCommand::ReportCommitted() {
  const std::string revisions =
      committed_.size() == 1 ? fmt::format("as revision {}", committed_[0])
                             : fmt::format("in {} batches, from revision {} to {}",
                                           committed_.size(), committed_[0], committed_.back());
  io_.out << (common_.json ? SafeJson(Json())
                           : fmt::format("Done, {}: {}.\nTo revert: {}", revisions,
                                         TallyText(plan_.tally), RevertLine()))
          << "\n"
          << std::flush;
  return RunFollowUps();
}

std::vector<Op> ApplyCommand::WholeSource() const {
  std::vector<Op> changes;
  std::string prefix = busy_parts_.empty() ? args_.prefix : *busy_parts_.begin();
  // Of a large source, the differences and the keys that a rollout may change are enough.
  if (busy_scope_.has_value() && busy_scope_->starts_with(prefix) && !FitsOneProposal()) {
    prefix = *busy_scope_;
    changes = Changes();
    std::erase_if(changes, [&](const Op& one) { return one.query().key.starts_with(prefix); });
  }
  if (args_.prune) changes.push_back(Op::DeletePrefix(prefix));
  for (const auto& [name, value] : source_) {
    const std::string key = args_.prefix + name;
    if (key.starts_with(prefix)) changes.push_back(Op::Put(key, value));
  }
  return changes;
}

bool ApplyCommand::FitsOneProposal() const {
  size_t bytes = 0;
  for (const auto& [name, value] : source_)
    bytes += args_.prefix.size() + name.size() + value.size();
  return bytes <= kApplyBatchBytesMax &&
         std::ssize(source_) + plan_.tally.removed() <= kAppliedKeysMax;
}

ExitCode ApplyCommand::RunFollowUps() {
  if (const ExitCode code = AcceptAndOverrule(); code != kOk) return code;
  if (!committed_.empty()) {
    return AskMirrors({.ops = Changes(),
                       .revision = static_cast<uint64_t>(committed_.back()),
                       .first_revision = static_cast<uint64_t>(committed_.front()),
                       .deleted = plan_.tally.removed()});
  }
  // A second run has nothing to write, and must not turn a rejection into a success. It asks about
  // the keys that the source decides. The deletions only name them.
  StoredWrite decided = {.revision = static_cast<uint64_t>(read_at_)};
  for (const auto& [name, value] : source_) decided.ops.push_back(Op::Delete(args_.prefix + name));
  if (args_.prune) decided.ops = {Op::DeletePrefix(args_.prefix)};
  return AskMirrors(decided);
}

ExitCode ApplyCommand::AskMirrors(const StoredWrite& write) const {
  return AwaitVerdicts(common_, write, OnRejection::kFail, ValuesToShow(/*is_question=*/false),
                       io_);
}

ExitCode ApplyCommand::AcceptAndOverrule() {
  const ExitCode accepted = AcceptIfAsked();
  if (common_.staging.push.empty()) return accepted;
  const bool names_all = args_.prune || std::ssize(source_) > kAppliedKeysMax;
  const int64_t revision = committed_.empty() ? read_at_ : committed_.front();
  const ExitCode overruled = OverruleRollouts(
      common_, names_all ? std::vector{Op::DeletePrefix(args_.prefix)} : WholeSource(),
      static_cast<uint64_t>(revision), io_);
  return overruled != kOk ? overruled : accepted;
}

ExitCode ApplyCommand::AcceptIfAsked() {
  if (!common_.staging.accept) return kOk;
  v1::AcceptRequest request;
  request.set_prefix(args_.prefix);
  request.set_why(common_.why);
  const absl::Status accepted = remote_.Write(&ChangesRemote::Stub::Accept, request).status();
  if (accepted.ok()) return kOk;
  io_.err << fmt::format("holdfastctl: the keys are right, but may not be accepted ({}): run {}\n",
                         base::Message(accepted),
                         SuggestedCommand(common_, "accept", {args_.prefix}));
  return kMaybeCommitted;
}

}  // namespace

ExitCode ApplyFiles(const Common& common, const FilesArgs& args, Io io) {
  absl::StatusOr<std::optional<SchemaSource>> schemas = std::nullopt;
  if (!args.schemas.empty()) schemas = SchemaSource::Read(args.schemas);
  absl::StatusOr<FileValues> source = schemas.ok() ? ReadSource(args, *schemas) : schemas.status();
  if (!source.ok()) {
    io.err << "holdfastctl: " << base::Message(source.status()) << "; nothing was changed\n";
    return kUsage;
  }
  const auto client = OpenClient(common);
  if (!client.ok()) return Complain(client.status(), io.err);
  auto remote = ChangesRemote::Open(common, common.timeout + kRolloutCallSlack);
  if (!remote.ok()) return Complain(remote.status(), io.err);
  Common with_reason = common;
  if (common.why.empty()) {
    with_reason.why = !common.staging.push.empty()
                          ? common.staging.push
                          : "apply " + base::EscapeForMessage(args.path, kSourceNameBytesInReason);
  }
  FilesArgs implied = args;
  implied.dry_run |= args.exit_code;
  return ApplyCommand(std::move(with_reason), implied, io, *std::move(source), *std::move(schemas),
                      client->get(), &*remote)
      .Run();
}

}  // namespace holdfast::ctl
