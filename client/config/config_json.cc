#include "client/config/config_json.h"

#include <algorithm>
#include <cmath>
#include <cstdint>
#include <limits>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include <nlohmann/json.hpp>

#include "absl/time/time.h"
#include "base/json_reader.h"
#include "base/secret.h"
#include "base/strings.h"
#include "client/config/config_fields.h"
#include "client/config/service_dir.h"

namespace holdfast::internal {
namespace {

using nlohmann::json;
using Fields = ConfigFields;

// Which fields belong to which rule; a rule's own field anywhere else is a mistake.
// `recorded` is the service directory's policy for the prefix, or null.
absl::StatusOr<Policy> ParseRule(Fields& fields, const Policy* recorded) {
  const bool is_recorded_closed =
      recorded != nullptr && recorded->rule() == Policy::Rule::kFailClosed;
  std::string rule = is_recorded_closed ? "fail-closed" : "latest";
  fields.Text("policy", &rule);
  absl::Duration max_age = is_recorded_closed ? recorded->max_age() : absl::ZeroDuration();
  const bool bounded =
      fields.Duration("max_age", &max_age) || (is_recorded_closed && rule == "fail-closed");
  std::string proof_name = "estimated";
  const bool with_proof = fields.Text("at_least", &proof_name);
  Proof proof = Proof::kEstimated;
  if (proof_name == "proven") {
    proof = Proof::kProven;
  } else if (proof_name == "unknown") {
    proof = Proof::kUnknown;
  } else if (proof_name != "estimated") {
    fields.Fail("at_least", "must be \"proven\", \"estimated\" or \"unknown\"");
  }
  const bool closed = rule == "fail-closed";
  const bool open = rule == "fail-open";
  if ((closed || open) && !bounded) fields.Fail("max_age", "is missing: this policy needs it");
  if ((bounded || with_proof) && !closed && !open) {
    fields.Fail(bounded ? "max_age" : "at_least",
                "applies only to the policies \"fail-closed\" and \"fail-open\"");
  }
  if (closed) return Policy::FailClosedAfter(max_age, proof);
  if (rule == "latest") return Policy::Latest();
  if (rule == "never-stale") return Policy::NeverStale();
  if (open) {
    std::vector<Entry> defaults;
    if (!fields.Entries("defaults", &defaults)) {
      fields.Fail("defaults", "are missing: this policy serves them");
    }
    return Policy::FailOpenAfter(max_age, std::move(defaults), proof);
  }
  if (rule != "fail-static") {
    fields.Fail(
        "policy",
        "must be \"latest\", \"fail-static\", \"fail-closed\", \"fail-open\" or \"never-stale\"");
  }
  return Policy::FailStatic();
}

void ParseModifiers(Fields& fields, Policy& policy) {
  absl::Duration duration;
  double number = 0;
  int whole = 0;
  bool flag = false;
  std::string text;
  if (fields.Duration("reduced_after", &duration)) policy.ReducedAfter(duration);
  if (fields.Number("max_bytes", &number)) {
    if (number >= 1 && number <= 1e12 && std::floor(number) == number) {
      policy.MaxBytes(static_cast<size_t>(number));
    } else {
      fields.Fail("max_bytes", "must be a whole number, from 1 to 1e12");
    }
  }
  int keep = policy.keep_generations();
  if (fields.Whole("keep_generations", &whole)) keep = whole;
  if (fields.Text("disk_dir", &text)) {
    policy.Disk(text, keep);
  } else if (keep != policy.keep_generations()) {
    fields.Fail("keep_generations", "needs a disk_dir on the same prefix");
  }
  if (fields.Bool("memory_only", &flag) && flag) policy.MemoryOnly();
  if (fields.Number("hold_if_deletes", &number)) policy.HoldIfDeletes(number);
  if (fields.Number("hold_if_grows", &number)) policy.HoldIfGrows(number);
  if (fields.Bool("ignore_accept", &flag) && flag) policy.IgnoreAccept();
  if (fields.Bool("trials", &flag) && !flag) policy.NoTrials();
  if (fields.Duration("validator_timeout", &duration)) policy.ValidatorTimeout(duration);
  if (fields.Duration("probation", &duration)) policy.Probation(duration);
  fields.Fixed("quarantine_at_once", false,
               "the first crash quarantines a change for a minute, and the next for an hour");
  if (fields.Duration("startup_wait", &duration)) policy.StartupWait(duration);
  if (fields.Duration("cluster_wait", &duration)) policy.ClusterWait(duration);
  if (fields.Duration("forget_when_denied", &duration)) policy.ForgetWhenDenied(duration);
  if (fields.Text("class", &text)) policy.Class(text);
  if (policy.rule() == Policy::Rule::kFailOpen) return;  // has its defaults
  std::vector<Entry> defaults;
  if (fields.Entries("defaults", &defaults)) policy.Defaults(std::move(defaults));
}

absl::StatusOr<PrefixOptions> ParsePrefix(const json& object, const std::string& path,
                                          const std::vector<PrefixOptions>& recorded,
                                          const MoreConfig& more) {
  Fields fields(object, path);
  std::string prefix;
  if (!fields.Text("prefix", &prefix)) fields.Fail("prefix", "is missing");
  const auto same = std::ranges::find(recorded, prefix, &PrefixOptions::prefix);
  absl::StatusOr<Policy> policy =
      ParseRule(fields, same != recorded.end() ? &same->policy : nullptr);
  if (!policy.ok()) return policy.status();
  ParseModifiers(fields, *policy);
  PrefixOptions options = {std::move(prefix), *std::move(policy)};
  if (more.of_prefix != nullptr) more.of_prefix(fields, options);
  if (absl::Status status = fields.Status(); !status.ok()) return status;
  return options;
}

// Parses the field "prefixes", and adds those of `recorded` that overlap none of them.
absl::Status ParsePrefixes(Fields& fields, const std::vector<PrefixOptions>& recorded,
                           const MoreConfig& more, std::vector<PrefixOptions>* prefixes) {
  const auto add = [&](const json& object) {
    auto prefix =
        ParsePrefix(object, fmt::format("prefixes[{}].", prefixes->size()), recorded, more);
    if (prefix.ok()) prefixes->push_back(*std::move(prefix));
    return prefix.status();
  };
  absl::Status status;
  if (const json* own = fields.Find("prefixes"); own != nullptr) {
    if (!own->is_array()) fields.Fail("prefixes", "must be a list of objects");
    for (size_t i = 0; status.ok() && own->is_array() && i < own->size(); ++i)
      status = add((*own)[i]);
  }
  for (const PrefixOptions& one : recorded) {
    if (status.ok() && !OverlapsAny(one.prefix, *prefixes))
      status = add(json::object({{"prefix", one.prefix}}));
  }
  return status;
}

// Applies the login of a service directory, and returns the prefixes that it has recorded.
absl::StatusOr<std::vector<PrefixOptions>> ParseServiceDir(Fields& fields,
                                                           const ClientOptions* earlier,
                                                           ClientOptions* options) {
  std::string dir;
  if (!fields.Text("service_dir", &dir)) return std::vector<PrefixOptions>();
  absl::Status status = UseServiceLogin(dir, options);
  if (!status.ok() && earlier != nullptr) {
    options->endpoints = earlier->endpoints;
    options->site_agents = earlier->site_agents;
    status = UseServiceLogin(dir, options);
  }
  if (!status.ok()) return status;
  if (earlier != nullptr) {
    if (options->name.empty()) options->name = earlier->name;
    return earlier->prefixes;
  }
  const auto recorded = ServicePrefixes::Read(dir);
  if (!recorded.ok()) return recorded.status();
  return recorded->Mirrors();
}

absl::Status ParseRetry(const json& object, RetryPolicy* retry) {
  Fields fields(object, "retry.");
  fields.Whole("max_attempts", &retry->max_attempts);
  fields.Duration("base", &retry->base);
  fields.Duration("cap", &retry->cap);
  fields.Duration("try_timeout", &retry->try_timeout);
  fields.Duration("healthy_after", &retry->healthy_after);
  fields.Duration("quorum_patience", &retry->quorum_patience);
  fields.Number("budget_ratio", &retry->budget_ratio);
  fields.Number("budget_per_second", &retry->budget_per_second);
  return fields.Status();
}

absl::Status ParseHedge(const json& object, HedgePolicy* hedge) {
  Fields fields(object, "hedge.");
  fields.Number("after_quantile", &hedge->after_quantile);
  fields.Duration("floor", &hedge->floor);
  fields.Number("budget_ratio", &hedge->budget_ratio);
  return fields.Status();
}

absl::Status ParseTls(const json& object, TlsOptions* tls) {
  Fields fields(object, "tls.");
  for (const auto& [name, path] :
       {std::pair("ca_file", &tls->ca_file), std::pair("cert_file", &tls->cert_file),
        std::pair("key_file", &tls->key_file)}) {
    // A variable that was not set must not come to mean plain text.
    if (fields.Text(name, path) && path->empty()) fields.Fail(name, "is empty: name a file");
  }
  fields.Bool("insecure_skip_verify", &tls->insecure_skip_verify);
  return fields.Status();
}

absl::Status ParseCredentials(const json& object, Credentials* credentials) {
  Fields fields(object, "credentials.");
  std::string user;
  const bool named = fields.Text("user", &user);
  std::string text;
  std::string_view given;
  for (const char* name : {"password", "password_file", "token", "token_file"}) {
    if (!fields.Text(name, &text)) continue;
    if (!given.empty())
      fields.Fail(name, fmt::format("conflicts with {}: give only one of them", given));
    given = name;
  }
  // A misspelt field is told before what is missing for it.
  if (absl::Status status = fields.Status(); !status.ok()) return status;
  if (given.empty())
    fields.Fail("password", "is missing: give it, or password_file, token or token_file");
  if (named != given.starts_with("password")) {
    fields.Fail("user", named ? "applies only with a password: a token already identifies its user"
                              : "is missing");
  }
  *credentials = given == "password"        ? Credentials::Password(user, text)
                 : given == "password_file" ? Credentials::PasswordFile(user, text)
                 : given == "token"         ? Credentials::Token(text)
                                            : Credentials::TokenFile(text);
  base::Wipe(&text);
  return fields.Status();
}

}  // namespace

absl::Status ConfigFields::Status() {
  if (!object_.is_object()) return status_;
  for (const auto& [name, value] : object_.items()) {
    if (std::ranges::count(known_, name) + std::ranges::count(fixed_, name) > 0) continue;
    std::string fields;
    for (const std::string_view field : known_) {
      fields += fmt::format("{}{}", fields.empty() ? "" : ", ", field);
    }
    Fail(name, fmt::format("is unknown; the known fields are {}", fields));
  }
  return status_;
}

absl::StatusOr<ClientOptions> ParseClientConfig(std::string_view text,
                                                const ClientOptions* earlier) {
  const auto root = base::ParseStrictJson(text);
  if (!root.has_value()) {
    return absl::InvalidArgumentError(fmt::format("the client's configuration: line {}: {}",
                                                  root.error().line, root.error().what));
  }
  return ParseClientConfigTree(*root, {.earlier = earlier});
}

absl::StatusOr<ClientOptions> ParseClientConfigTree(const json& root, const MoreConfig& more) {
  ClientOptions options;
  Fields fields(root, "");
  fields.Texts("endpoints", &options.endpoints);
  fields.Text("name", &options.name);
  fields.Text("disk_dir", &options.disk_dir);
  fields.Bool("exactly_once", &options.exactly_once);
  fields.Bool("batch_stream", &options.batch_stream);
  fields.Bool("handle_termination", &options.handle_termination);
  fields.Number("max_clock_slow", &options.max_clock_slow);
  if (std::string choice; fields.Text("endpoint_choice", &choice) && choice != "nearest") {
    if (choice != "random") fields.Fail("endpoint_choice", "must be \"nearest\" or \"random\"");
    options.endpoint_choice = EndpointChoice::kRandom;
  }
  if (std::vector<Entry> labels; fields.Entries("labels", &labels)) {
    for (const Entry& label : labels) options.labels[label.key] = label.value;
  }
  if (const json* retry = fields.Find("retry"); retry != nullptr) {
    if (absl::Status status = ParseRetry(*retry, &options.retry); !status.ok()) return status;
  }
  if (const json* tls = fields.Find("tls"); tls != nullptr) {
    if (absl::Status status = ParseTls(*tls, &options.tls); !status.ok()) return status;
  }
  const auto recorded = ParseServiceDir(fields, more.earlier, &options);
  if (!recorded.ok()) return recorded.status();
  if (absl::Status status = ParsePrefixes(fields, *recorded, more, &options.prefixes); !status.ok())
    return status;
  if (std::vector<std::string> own; fields.Texts("site_agents", &own))
    options.site_agents = std::move(own);
  if (const json* who = fields.Find("credentials"); who != nullptr) {
    if (absl::Status status = ParseCredentials(*who, &options.credentials); !status.ok())
      return status;
  }
  if (const json* hedge = fields.Find("hedge"); hedge != nullptr) {
    if (absl::Status status = ParseHedge(*hedge, &options.hedge); !status.ok()) return status;
  }
  if (more.of_root != nullptr) more.of_root(fields);
  if (absl::Status status = fields.Status(); !status.ok()) return status;
  return options;
}

}  // namespace holdfast::internal
