// The C interface: nothing here decides anything; it only translates. An hf_mirror is the Mirror
// itself, by another name.
#include <pthread.h>

#include <algorithm>
#include <cstdlib>
#include <cstring>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "base/check.h"
#include "base/strings.h"
#include "base/version.h"
#include "client/c/c_bridge.h"
#include "client/common/closing_after_error.h"
#include "client/config/config_json.h"
#include "client/mirror/judge.h"
#include "client/mirror/mirror_impl.h"
#include "client/mirror/mirror_log.h"
#include "client/mirror/predecessors.h"
#include "client/process/fork_support.h"
#include "client/process/orderly_exit.h"
#include "client/process/process.h"
#include "holdfast/client.h"
#include "holdfast/holdfast.h"

namespace hf = holdfast;

// --- the opaque objects ---

struct hf_snapshot {
  hf::MirrorSnapshot snapshot;
  hf::Freshness fresh;
};

namespace holdfast::c_bridge {

struct LiveBytes {
  std::string bytes;
  bool is_default = false;
};

}  // namespace holdfast::c_bridge

using hf::c_bridge::LiveBytes;

struct hf_live {
  hf::Live<LiveBytes> live;
};

struct hf_value {
  std::shared_ptr<const LiveBytes> value;
};

namespace {

using hf::c_bridge::Copy;
using hf::c_bridge::Fail;
using hf::c_bridge::FillWriteResult;
using hf::c_bridge::FromMs;
using hf::c_bridge::ToC;
using hf::c_bridge::ToNs;
using hf::c_bridge::View;
using hf::c_bridge::WriteOptionsOf;

static_assert(HF_OK == static_cast<int>(absl::StatusCode::kOk));
static_assert(HF_UNAUTHENTICATED == static_cast<int>(absl::StatusCode::kUnauthenticated));
static_assert(HF_PROOF_UNKNOWN == static_cast<int>(hf::Proof::kUnknown));
static_assert(HF_OVERRIDE == static_cast<int>(hf::Source::kOverride));
static_assert(HF_REDUCED == static_cast<int>(hf::Grade::kReduced));
static_assert(HF_RECOVERING == static_cast<int>(hf::Link::kRecovering));

constexpr size_t kWhySize = 512;  // of a callback's text

hf_bytes Bytes(std::string_view view) { return {view.data(), view.size()}; }

hf_code Finish(absl::Status status, hf_error** error) {
  return status.ok() ? HF_OK : Fail(std::move(status), error);
}

template <class AnyEntry>
hf_entry ToC(const AnyEntry& entry) {
  return {.key = Bytes(entry.key),
          .value = Bytes(entry.value),
          .create_revision = entry.create_revision,
          .mod_revision = entry.mod_revision,
          .version = entry.version,
          .lease = entry.lease};
}

absl::Status ToCpp(const hf_read_options* in, hf::ReadOptions* out) {
  if (in == nullptr) return absl::OkStatus();
  switch (in->level) {
    case HF_LINEARIZABLE:
      break;
    case HF_BOUNDED:
      *out = hf::ReadOptions::Bounded(FromMs(in->max_age_ms));
      break;
    case HF_AT_LEAST: {
      const auto token = hf::Token::Parse(in->token == nullptr ? "" : in->token);
      if (!token.ok()) return token.status();
      *out = hf::ReadOptions::AtLeast(*token);
      break;
    }
    case HF_LOCAL:
      *out = hf::ReadOptions::Local();
      break;
    default:
      return absl::InvalidArgumentError(
          "hf_read_options.level is not a valid hf_level: zero the struct before you fill it in");
  }
  if (in->or_stale_ms != 0) out->OrStale(FromMs(in->or_stale_ms));
  if (in->deadline_ms != 0) out->Deadline(FromMs(in->deadline_ms));
  if (in->max_entries != 0) {
    out->MaxEntries(static_cast<int64_t>(std::min<uint64_t>(in->max_entries, INT64_MAX)));
  }
  return absl::OkStatus();
}

absl::StatusOr<std::vector<hf::Op>> OpsOf(const hf_change* changes, size_t size) {
  std::vector<hf::Op> ops;
  for (size_t i = 0; i < size; ++i) {
    const hf_change& change = changes[i];
    if (change.kind < HF_PUT || change.kind > HF_DELETE_PREFIX) {
      return absl::InvalidArgumentError("hf_change.kind is not a valid hf_change_kind");
    }
    const std::string_view key = View(change.key);
    ops.push_back(change.kind == HF_PUT      ? hf::Op::Put(key, View(change.value))
                  : change.kind == HF_DELETE ? hf::Op::Delete(key)
                                             : hf::Op::DeletePrefix(key));
  }
  return ops;
}

hf_code Finish(const absl::StatusOr<hf::WriteResult>& written, hf_write_result* result,
               hf_error** error) {
  if (!written.ok()) return Fail(written.status(), error);
  FillWriteResult(*written, written->deleted, true, result);
  return HF_OK;
}

hf_code Finish(hf::Result<std::optional<hf::Entry>> read, hf_read** out, hf_error** error) {
  if (!read.ok()) return Fail(read.status(), error);
  auto result = std::make_unique<hf_read>();
  result->fresh = read->fresh;
  if (read->value.has_value()) result->entries.push_back(*std::move(read->value));
  *out = result.release();
  return HF_OK;
}

hf_code Finish(hf::Result<std::vector<hf::Entry>> read, hf_read** out, hf_error** error) {
  if (!read.ok()) return Fail(read.status(), error);
  *out = new hf_read{std::move(read->value), read->fresh};
  return HF_OK;
}

// A Mirror's methods that change something are for whoever holds one.
hf::Mirror* ToCpp(const hf_mirror* mirror) {
  return const_cast<hf::Mirror*>(reinterpret_cast<const hf::Mirror*>(mirror));
}

// For whoever passes on what hf_mirror_of gave, unseen.
hf_code NoMirror(hf_error** error) {
  return Fail(
      absl::FailedPreconditionError("the mirror is NULL: the key is not under a mirrored prefix; "
                                    "add its prefix to the configuration's prefixes"),
      error);
}

// A callback's "no", with its text.
absl::Status Refused(const char* why) {
  return absl::InvalidArgumentError(why[0] == '\0' ? "rejected by the service's validator" : why);
}

// The observer of a C program.
class CObserver : public hf::Observer {
 public:
  explicit CObserver(const hf_observer& to) : to_(to) {}

  void OnState(const hf::StateChange& change) override {
    if (to_.on_state == nullptr) return;
    const std::string why(hf::base::Message(change.why));
    const hf_state_change c = {.prefix = Bytes(change.prefix),
                               .from = static_cast<int32_t>(change.from),
                               .to = static_cast<int32_t>(change.to),
                               .max_age_ns = ToNs(change.max_age),
                               .proof = static_cast<int32_t>(change.proof),
                               .code = static_cast<int32_t>(change.why.code()),
                               .why = why.c_str()};
    to_.on_state(to_.context, &c);
  }
  void OnRejected(const hf::Rejection& rejection) override {
    if (to_.on_rejected == nullptr) return;
    const std::string why(hf::base::Message(rejection.why));
    const hf_rejection c = {.prefix = Bytes(rejection.prefix),
                            .revision = rejection.revision,
                            .code = static_cast<int32_t>(rejection.why.code()),
                            .why = why.c_str()};
    to_.on_rejected(to_.context, &c);
  }
  void OnLastGoodWritten(std::string_view prefix, uint64_t revision) override {
    if (to_.on_last_good_written == nullptr) return;
    to_.on_last_good_written(to_.context, Bytes(prefix), revision);
  }
  void OnDiskProblem(std::string_view prefix, const absl::Status& status) override {
    if (to_.on_disk_problem == nullptr) return;
    const std::string why(hf::base::Message(status));
    to_.on_disk_problem(to_.context, Bytes(prefix), why.c_str());
  }

 private:
  const hf_observer to_;
};

absl::Status AddValidator(const hf_validator& validator, hf::ClientOptions* options) {
  for (hf::PrefixOptions& prefix : options->prefixes) {
    if (prefix.prefix != View(validator.prefix)) continue;
    prefix.policy.Validate(
        [validate = validator.validate, context = validator.context](
            const hf::MirrorSnapshot& before, const hf::MirrorSnapshot& after) -> absl::Status {
          const hf_snapshot old_set = {before, {}};
          const hf_snapshot new_set = {after, {}};
          char why[kWhySize] = "";
          if (validate(context, &old_set, &new_set, why, sizeof(why)) == 0) return absl::OkStatus();
          why[sizeof(why) - 1] = '\0';
          return Refused(why);
        });
    return absl::OkStatus();
  }
  return absl::InvalidArgumentError(hf::base::ToAbsl(fmt::format(
      "a validator is given for \"{}\", which is not one of the configuration's prefixes",
      hf::base::Printable(View(validator.prefix)))));
}

std::function<absl::StatusOr<LiveBytes>(std::string_view)> LiveParser(
    int (*check)(void* context, hf_bytes value, char* why, size_t why_size), void* context) {
  return [check, context](std::string_view value) -> absl::StatusOr<LiveBytes> {
    char why[kWhySize] = "";
    if (check != nullptr && check(context, Bytes(value), why, sizeof(why)) != 0) {
      why[sizeof(why) - 1] = '\0';
      return Refused(why);
    }
    return LiveBytes{.bytes = std::string(value)};
  };
}

hf_code ReturnLive(absl::StatusOr<hf::Live<LiveBytes>> live, hf_live** out, hf_error** error) {
  if (!live.ok()) return Fail(live.status(), error);
  *out = new hf_live{*std::move(live)};
  return HF_OK;
}

}  // namespace

extern "C" {

// --- names ---

// The C++ names are literals, and so end with NUL.
const char* hf_proof_name(hf_proof proof) {
  return hf::ToString(static_cast<hf::Proof>(proof)).data();
}
const char* hf_source_name(hf_source source) {
  return hf::ToString(static_cast<hf::Source>(source)).data();
}
const char* hf_grade_name(hf_grade grade) {
  return hf::ToString(static_cast<hf::Grade>(grade)).data();
}
const char* hf_link_name(hf_link link) { return hf::ToString(static_cast<hf::Link>(link)).data(); }

const char* hf_code_name(hf_code code) {
  static constexpr const char* kNames[] = {"OK",
                                           "CANCELLED",
                                           "UNKNOWN",
                                           "INVALID_ARGUMENT",
                                           "DEADLINE_EXCEEDED",
                                           "NOT_FOUND",
                                           "ALREADY_EXISTS",
                                           "PERMISSION_DENIED",
                                           "RESOURCE_EXHAUSTED",
                                           "FAILED_PRECONDITION",
                                           "ABORTED",
                                           "OUT_OF_RANGE",
                                           "UNIMPLEMENTED",
                                           "INTERNAL",
                                           "UNAVAILABLE",
                                           "DATA_LOSS",
                                           "UNAUTHENTICATED"};
  static_assert(std::size(kNames) == HF_UNAUTHENTICATED + 1);
  const auto index = static_cast<size_t>(code);
  return index < std::size(kNames) ? kNames[index] : "UNKNOWN";
}

const char* hf_version(void) { return holdfast::base::Version(); }
void hf_string_free(char* text) { std::free(text); }

// --- errors ---

hf_code hf_error_code(const hf_error* error) { return static_cast<hf_code>(error->status.code()); }
const char* hf_error_text(const hf_error* error) { return error->text.c_str(); }
int hf_error_maybe_committed(const hf_error* error) {
  return hf::MaybeCommitted(error->status) ? 1 : 0;
}
int64_t hf_error_retry_after_ms(const hf_error* error) {
  const auto after = hf::RetryAfter(error->status);
  return after.has_value() ? absl::ToInt64Milliseconds(absl::Ceil(*after, absl::Milliseconds(1)))
                           : -1;
}
int hf_error_best_available(const hf_error* error, hf_freshness* best) {
  const auto fresh = hf::BestAvailable(error->status);
  if (!fresh.has_value()) return 0;
  *best = ToC(*fresh);
  return 1;
}
void hf_error_free(hf_error* error) { delete error; }

// --- the client ---

static hf_code OpenAfter(const hf::ClientOptions* earlier, const char* config_json,
                         const hf_open_options* options, hf_client** out, hf_error** error) {
  auto parsed = hf::internal::ParseClientConfig(config_json == nullptr ? "" : config_json, earlier);
  if (!parsed.ok()) return Fail(parsed.status(), error);
  hf::ClientOptions resolved = {.endpoints = parsed->endpoints,
                                .prefixes = parsed->prefixes,
                                .name = parsed->name,
                                .site_agents = parsed->site_agents};
  const hf_open_options with = options == nullptr ? hf_open_options{} : *options;
  if (with.observer != nullptr) parsed->observer = std::make_shared<CObserver>(*with.observer);
  for (size_t i = 0; i < with.validators_size; ++i) {
    absl::Status status = AddValidator(with.validators[i], &*parsed);
    if (!status.ok()) return Fail(std::move(status), error);
  }
  auto client = hf::Client::Open(*parsed);
  if (!client.ok()) return Fail(client.status(), error);
  *out = new hf_client{{}, hf::internal::ProcessGeneration(), *std::move(client)};
  (*out)->resolved = std::move(resolved);
  for (const hf::PrefixOptions& one : parsed->prefixes) {
    if (hf::Mirror* const mirror = (*out)->client->mirror(one.prefix))
      (*out)->mirrors[one.prefix] = hf::internal::MirrorImpl::Behind(mirror)->shared_from_this();
  }
  return HF_OK;
}

hf_code hf_open(const char* config_json, const hf_open_options* options, hf_client** out,
                hf_error** error) {
  return OpenAfter(nullptr, config_json, options, out, error);
}

void hf_close(hf_client* client) {
  // A child cannot end the threads of its parent's mirrors.
  if (client != nullptr && client->process == hf::internal::ProcessGeneration()) delete client;
}

void hf_close_after_error(hf_client* client) {
  const hf::internal::ClosingAfterError failed;
  hf_close(client);
}

void hf_retire(hf_client* client, int after_error) {
  std::optional<hf::internal::ClosingAfterError> failed;
  if (after_error != 0) failed.emplace();
  client->client = nullptr;
}

hf_code hf_reopen(const hf_client* retired, const char* config_json, const hf_open_options* options,
                  hf_client** out, hf_error** error) {
  const hf::internal::Predecessors predecessors(&retired->mirrors);
  hf::internal::InheritCredentialsFrom(retired->client.get());
  const hf_code code = OpenAfter(&retired->resolved, config_json, options, out, error);
  hf::internal::InheritCredentialsFrom(nullptr);
  return code;
}

void hf_set_connected(hf_client* client, int is_connected) {
  hf::internal::SetConnected(*client->client, is_connected != 0);
}

void hf_set_paused(hf_client* client, int is_paused) {
  hf::internal::SetPaused(*client->client, is_paused != 0);
}

void hf_cancel_calls(hf_client* client) { hf::internal::CancelCalls(*client->client); }

void hf_mark_frozen(hf_client* client, const char* why) {
  for (const auto& [prefix, mirror] : client->mirrors)
    mirror->MarkFrozen(why != nullptr ? why : "");
}

void hf_mark_supervisor(hf_client* client) {
  for (const auto& [prefix, mirror] : client->mirrors) mirror->MarkSupervisor();
}

void hf_end_startup(hf_client* client) {
  for (const auto& [prefix, mirror] : client->mirrors) mirror->EndGrace();
}

void hf_around_each_fork(const hf_fork_handlers* given) {
  static const hf_fork_handlers handlers = *given;
  static thread_local std::optional<int> lock;
  static const auto finish = [](void (*handler)()) {
    if (const std::optional<int> held = std::exchange(lock, std::nullopt)) {
      handler();
      handlers.unlock(*held);
    }
  };
  [[maybe_unused]] static const int registered = pthread_atfork(
      [] {
        if (handlers.applies() == 0) return;
        lock = handlers.lock();
        handlers.before();
      },
      [] { finish(handlers.in_parent); }, [] { finish(handlers.in_child); });
}

void hf_count_processor_time(void) { hf::internal::Judge::CountProcessorTime(); }

void hf_set_log_fd(int fd) { hf::internal::SetLogDescriptor(fd); }

void hf_prepare_exit(void) { hf::internal::PrepareOrderlyExit(); }
void hf_close_write_sessions(hf_client* client) {
  hf::internal::CloseWriteSessions(*client->client);
}
void hf_add_orderly_exit_code(int code) { hf::internal::AddOrderlyExitCode(code); }

hf_link hf_state(const hf_client* client, hf_bytes key_or_prefix) {
  return static_cast<hf_link>(client->client->state(View(key_or_prefix)));
}
char* hf_dump(const hf_client* client) { return Copy(client->client->Dump()); }
char* hf_metrics(const hf_client* client) { return Copy(client->client->Metrics()); }

// --- reads ---

size_t hf_read_size(const hf_read* read) { return read->entries.size(); }
hf_entry hf_read_entry(const hf_read* read, size_t index) {
  CHECK_MSG(index < read->entries.size(), "hf_read_entry: the index is not below hf_read_size");
  return ToC(read->entries[index]);
}
hf_attributes hf_read_attributes(const hf_read* read, size_t index) {
  CHECK(index < read->entries.size());
  return {read->entries[index].expires, Bytes(read->entries[index].metadata)};
}
hf_freshness hf_read_freshness(const hf_read* read) { return ToC(read->fresh); }
int hf_read_is_trial(const hf_read* read) { return read->fresh.trial() ? 1 : 0; }
void hf_read_free(hf_read* read) { delete read; }

hf_code hf_get(hf_client* client, hf_bytes key, const hf_read_options* options, hf_read** out,
               hf_error** error) {
  hf::ReadOptions read_options;
  if (absl::Status status = ToCpp(options, &read_options); !status.ok()) {
    return Fail(std::move(status), error);
  }
  return Finish(client->client->Get(View(key), read_options), out, error);
}

hf_code hf_scan(hf_client* client, hf_bytes prefix, const hf_read_options* options, hf_read** out,
                hf_error** error) {
  hf::ReadOptions read_options;
  if (absl::Status status = ToCpp(options, &read_options); !status.ok()) {
    return Fail(std::move(status), error);
  }
  return Finish(client->client->Scan(View(prefix), read_options), out, error);
}

// --- writes ---

hf_code hf_put(hf_client* client, hf_bytes key, hf_bytes value, uint64_t deadline_ms,
               hf_write_result* result, hf_error** error) {
  return Finish(client->client->Put(View(key), View(value), WriteOptionsOf(deadline_ms)), result,
                error);
}

hf_code hf_delete(hf_client* client, hf_bytes key, uint64_t deadline_ms, hf_write_result* result,
                  hf_error** error) {
  return Finish(client->client->Delete(View(key), WriteOptionsOf(deadline_ms)), result, error);
}

hf_code hf_delete_prefix(hf_client* client, hf_bytes prefix, uint64_t deadline_ms,
                         hf_write_result* result, hf_error** error) {
  return Finish(client->client->DeletePrefix(View(prefix), WriteOptionsOf(deadline_ms)), result,
                error);
}

hf_code hf_put_if(hf_client* client, hf_bytes key, hf_bytes value, uint64_t mod_revision,
                  uint64_t deadline_ms, hf_write_result* result, hf_error** error) {
  hf_put_options options = {};
  options.deadline_ms = deadline_ms;
  options.if_mod_revision = &mod_revision;
  return hf_put_with(client, key, value, &options, result, error);
}

hf_code hf_put_with(hf_client* client, hf_bytes key, hf_bytes value, const hf_put_options* options,
                    hf_write_result* result, hf_error** error) {
  const hf_put_options given = options != nullptr ? *options : hf_put_options{};
  hf::KeyAttributes attributes = {FromMs(given.ttl_ms), given.expires,
                                  std::string(View(given.metadata))};
  hf::WriteOptions write_options = WriteOptionsOf(given.deadline_ms);
  if (given.if_mod_revision == nullptr) {
    write_options.attributes = std::move(attributes);
    return Finish(client->client->Put(View(key), View(value), write_options), result, error);
  }
  const auto expected = static_cast<int64_t>(*given.if_mod_revision);
  const hf::Txn txn = hf::Txn()
                          .If({hf::Compare::ModRevision(View(key)).Equal(expected)})
                          .Then({hf::Op::Put(View(key), View(value)).With(std::move(attributes))});
  const auto done = client->client->Commit(txn, write_options);
  if (!done.ok()) return Fail(done.status(), error);
  FillWriteResult(*done, 0, done->succeeded, result);
  return HF_OK;
}

hf_code hf_propose(hf_client* client, const hf_change* changes, size_t size, const char* why,
                   int accept, uint64_t deadline_ms, uint64_t* rollout, hf_error** error) {
  return hf_propose_with(client, changes, size, why, accept != 0 ? HF_PROPOSE_ACCEPT : 0,
                         deadline_ms, rollout, error);
}

hf_code hf_propose_with(hf_client* client, const hf_change* changes, size_t size, const char* why,
                        unsigned flags, uint64_t deadline_ms, uint64_t* rollout, hf_error** error) {
  const auto ops = OpsOf(changes, size);
  if (!ops.ok()) return Fail(ops.status(), error);
  const auto id = client->client->Propose(*ops, {.deadline = WriteOptionsOf(deadline_ms).deadline,
                                                 .why = why != nullptr ? why : "",
                                                 .accept = (flags & HF_PROPOSE_ACCEPT) != 0,
                                                 .retry = (flags & HF_PROPOSE_RETRY) != 0});
  if (id.ok() && rollout != nullptr) *rollout = *id;
  return Finish(id.status(), error);
}

static hf_code WriteChanges(hf_client* client, const hf_change* changes, size_t size,
                            const hf::WriteOptions& options, hf_write_result* result,
                            hf_error** error) {
  auto ops = OpsOf(changes, size);
  if (!ops.ok()) return Fail(ops.status(), error);
  const auto done = client->client->Commit(hf::Txn().Then(*std::move(ops)), options);
  if (!done.ok()) return Fail(done.status(), error);
  int64_t deleted = 0;
  for (const hf::OpResult& one : done->results) deleted += one.deleted;
  FillWriteResult(*done, deleted, true, result);
  return HF_OK;
}

hf_code hf_push(hf_client* client, const hf_change* changes, size_t size, const char* why,
                uint64_t deadline_ms, hf_write_result* result, hf_error** error) {
  if (why == nullptr || why[0] == '\0') {
    return Fail(absl::InvalidArgumentError("a push needs a reason"), error);
  }
  return WriteChanges(client, changes, size, WriteOptionsOf(deadline_ms).Why(why).Push(why), result,
                      error);
}

hf_code hf_write_accepted(hf_client* client, const hf_change* changes, size_t size, const char* why,
                          uint64_t deadline_ms, hf_write_result* result, hf_error** error) {
  hf::WriteOptions options = WriteOptionsOf(deadline_ms).Why(why != nullptr ? why : "");
  options.accept = true;
  return WriteChanges(client, changes, size, options, result, error);
}

hf_code hf_resolve(hf_client* client, const hf_error* maybe_committed, uint64_t deadline_ms,
                   hf_write_result* result, hf_error** error) {
  return Finish(client->client->Resolve(maybe_committed->status, WriteOptionsOf(deadline_ms)),
                result, error);
}

// --- mirrors ---

const hf_mirror* hf_mirror_of(const hf_client* client, hf_bytes key_or_prefix) {
  for (const auto& [prefix, mirror] : client->mirrors) {
    if (View(key_or_prefix).starts_with(prefix))
      return reinterpret_cast<const hf_mirror*>(mirror->handle());
  }
  return nullptr;
}
const hf_mirror* hf_mirror_at(const hf_client* client, size_t index) {
  for (const auto& [prefix, mirror] : client->mirrors) {
    if (index-- == 0) return reinterpret_cast<const hf_mirror*>(mirror->handle());
  }
  return nullptr;
}

hf_bytes hf_mirror_prefix(const hf_mirror* mirror) { return Bytes(ToCpp(mirror)->prefix()); }

hf_code hf_mirror_get(const hf_mirror* mirror, hf_bytes key, hf_read** out, hf_error** error) {
  if (mirror == nullptr) return NoMirror(error);
  return Finish(ToCpp(mirror)->Get(View(key)), out, error);
}
hf_read* hf_mirror_get_reply(const hf_mirror* mirror, const char* key, size_t key_size,
                             hf_reply* reply) {
  hf_read* read = nullptr;
  reply->size = HF_NO_REPLY;
  if (hf_mirror_get(mirror, {key, key_size}, &read, &reply->error) != HF_OK) return nullptr;
  if (!read->entries.empty()) hf::c_bridge::SetReply(read->entries.front().value, reply);
  return read;
}
hf_code hf_mirror_scan(const hf_mirror* mirror, hf_bytes prefix, hf_read** out, hf_error** error) {
  if (mirror == nullptr) return NoMirror(error);
  return Finish(ToCpp(mirror)->Scan(View(prefix)), out, error);
}

hf_code hf_mirror_visit(const hf_mirror* mirror, hf_bytes key,
                        void (*visit)(void* context, const hf_entry* entry), void* context,
                        hf_freshness* fresh, hf_error** error) {
  if (mirror == nullptr) return NoMirror(error);
  const auto visited = ToCpp(mirror)->Visit(View(key), [&](const hf::EntryView* view) {
    if (view == nullptr) return visit(context, nullptr);
    const hf_entry entry = ToC(*view);
    visit(context, &entry);
  });
  if (!visited.ok()) return Fail(visited.status(), error);
  if (fresh != nullptr) *fresh = ToC(*visited);
  return HF_OK;
}

hf_code hf_mirror_snapshot(const hf_mirror* mirror, hf_snapshot** out, hf_error** error) {
  if (mirror == nullptr) return NoMirror(error);
  auto read = ToCpp(mirror)->Snapshot();
  if (!read.ok()) return Fail(read.status(), error);
  *out = new hf_snapshot{std::move(read->value), read->fresh};
  return HF_OK;
}
size_t hf_snapshot_size(const hf_snapshot* snapshot) { return snapshot->snapshot.size(); }
size_t hf_snapshot_bytes(const hf_snapshot* snapshot) { return snapshot->snapshot.bytes(); }
uint64_t hf_snapshot_revision(const hf_snapshot* snapshot) { return snapshot->snapshot.revision(); }
hf_freshness hf_snapshot_freshness(const hf_snapshot* snapshot) { return ToC(snapshot->fresh); }

int hf_snapshot_find(const hf_snapshot* snapshot, hf_bytes key, hf_entry* entry) {
  const auto found = snapshot->snapshot.Find(View(key));
  if (!found.has_value()) return 0;
  *entry = ToC(*found);
  return 1;
}

hf_attributes hf_snapshot_attributes(const hf_snapshot* snapshot, hf_bytes key) {
  const auto found = snapshot->snapshot.Find(View(key));
  return found.has_value() ? hf_attributes{found->expires, Bytes(found->metadata)}
                           : hf_attributes{};
}

void hf_snapshot_scan(const hf_snapshot* snapshot, hf_bytes prefix,
                      int (*visit)(void* context, const hf_entry* entry), void* context) {
  snapshot->snapshot.Scan(View(prefix), [&](const hf::EntryView& view) {
    const hf_entry entry = ToC(view);
    return visit(context, &entry) != 0;
  });
}

size_t hf_snapshot_page(const hf_snapshot* snapshot, hf_bytes from, int with_values,
                        size_t max_entries, size_t* sizes, char** bytes) {
  constexpr size_t kPageBytes = size_t{1} << 20;
  std::string page;
  size_t count = 0;
  snapshot->snapshot.ScanFrom(View(from), [&](const hf::EntryView& entry) {
    if (count == max_entries || page.size() >= kPageBytes) return false;
    const std::string_view value = with_values != 0 ? entry.value : "";
    page.append(entry.key).append(value);
    sizes[2 * count] = entry.key.size();
    sizes[2 * count++ + 1] = value.size();
    return true;
  });
  *bytes = Copy(page);
  return count;
}

hf_snapshot* hf_snapshot_share(const hf_snapshot* snapshot) { return new hf_snapshot(*snapshot); }
void hf_snapshot_free(hf_snapshot* snapshot) { delete snapshot; }

hf_code hf_mirror_wait_fresh(const hf_mirror* mirror, uint64_t max_age_ms, uint64_t timeout_ms,
                             hf_error** error) {
  if (mirror == nullptr) return NoMirror(error);
  return Finish(ToCpp(mirror)->WaitFresh(FromMs(max_age_ms), FromMs(timeout_ms)), error);
}

hf_code hf_mirror_wait_for(const hf_mirror* mirror, const char* token, uint64_t timeout_ms,
                           hf_error** error) {
  if (mirror == nullptr) return NoMirror(error);
  const auto parsed = hf::Token::Parse(token == nullptr ? "" : token);
  if (!parsed.ok()) return Fail(parsed.status(), error);
  return Finish(ToCpp(mirror)->WaitFor(*parsed, FromMs(timeout_ms)), error);
}

void hf_mirror_mark_good(const hf_mirror* mirror, uint64_t revision) {
  ToCpp(mirror)->MarkGood(revision);
}
void hf_mirror_mark_accepted(const hf_mirror* mirror, uint64_t revision) {
  ToCpp(mirror)->MarkAccepted(revision);
}

void hf_mirror_mark_bad(const hf_mirror* mirror, const char* why) {
  ToCpp(mirror)->MarkBad(why != nullptr ? why : "");
}
void hf_mirror_report_health(const hf_mirror* mirror, const char* failure) {
  ToCpp(mirror)->ReportHealth(failure != nullptr ? absl::UnknownError(failure) : absl::OkStatus());
}
void hf_mirror_heartbeat(const hf_mirror* mirror, uint64_t next_within_ms) {
  const auto ms = static_cast<int64_t>(std::min<uint64_t>(next_within_ms, INT64_MAX));
  ToCpp(mirror)->Heartbeat(ms != 0 ? absl::Milliseconds(ms) : absl::InfiniteDuration());
}
uint64_t hf_mirror_trial(const hf_mirror* mirror) { return ToCpp(mirror)->status().trial; }

void hf_mirror_get_status(const hf_mirror* mirror, hf_mirror_status* status) {
  const hf::MirrorStatus s = ToCpp(mirror)->status();
  *status = {.fresh = ToC(s.fresh),
             .records = s.records,
             .bytes = s.bytes,
             .refused_revision = s.refused_revision,
             .updates = s.updates,
             .rejections = s.rejections,
             .loads = s.loads,
             .resumes = s.resumes,
             .link = static_cast<int32_t>(s.link),
             .overridden = s.overridden ? 1 : 0};
}
char* hf_mirror_refused_why(const hf_mirror* mirror) {
  return Copy(hf::base::Message(ToCpp(mirror)->status().refused_why));
}

char* hf_mirror_denied_why(const hf_mirror* mirror) {
  return Copy(hf::base::Message(ToCpp(mirror)->status().denied));
}

int hf_mirror_forgotten(const hf_mirror* mirror) {
  return ToCpp(mirror)->status().forgotten ? 1 : 0;
}

// --- live values ---

hf_code hf_live_open(hf_client* client, hf_bytes key,
                     int (*check)(void* context, hf_bytes value, char* why, size_t why_size),
                     void* context, hf_live** out, hf_error** error) {
  return ReturnLive(client->client->Open<LiveBytes>(View(key), LiveParser(check, context)), out,
                    error);
}

hf_code hf_live_open_with_default(hf_client* client, hf_bytes key, hf_bytes default_value,
                                  int (*check)(void* context, hf_bytes value, char* why,
                                               size_t why_size),
                                  void* context, hf_live** out, hf_error** error) {
  return ReturnLive(client->client->Open<LiveBytes>(
                        View(key), LiveParser(check, context),
                        {.bytes = std::string(View(default_value)), .is_default = true}),
                    out, error);
}

hf_value* hf_live_value(const hf_live* live) { return new hf_value{*live->live}; }

hf_code hf_live_get(const hf_live* live, hf_value** out, hf_error** error) {
  auto value = live->live.Get();
  if (!value.ok()) return Fail(value.status(), error);
  *out = new hf_value{*std::move(value)};
  return HF_OK;
}

hf_code hf_live_read(const hf_live* live, hf_value** out, hf_freshness* fresh, hf_error** error) {
  auto read = live->live.Read();
  if (!read.ok()) return Fail(read.status(), error);
  *out = new hf_value{std::move(read->value)};
  if (fresh != nullptr) *fresh = ToC(read->fresh);
  return HF_OK;
}

hf_freshness hf_live_freshness(const hf_live* live) { return ToC(live->live.fresh()); }

void hf_live_on_change(const hf_live* live, void (*changed)(void* context, hf_bytes value),
                       void* context) {
  // The handle is the same value's, however often it is copied.
  hf::Live<LiveBytes> copy = live->live;
  copy.OnChange([changed, context](const std::shared_ptr<const LiveBytes>& value) {
    changed(context, Bytes(value->bytes));
  });
}

void hf_live_free(hf_live* live) { delete live; }
hf_bytes hf_value_bytes(const hf_value* value) { return Bytes(value->value->bytes); }
int hf_value_is_default(const hf_value* value) { return value->value->is_default ? 1 : 0; }
void hf_value_free(hf_value* value) { delete value; }

}  // extern "C"
