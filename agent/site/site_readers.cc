#include "agent/site/site_readers.h"

#include <algorithm>
#include <optional>
#include <utility>

#include <fmt/format.h>

#include "agent/common/messages.h"
#include "agent/store/feeder_call.h"
#include "agent/store/permission_cache.h"
#include "base/log.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "protocol/site_agents.h"
#include "wire/etcd/call_terms.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::agent {
namespace {

constexpr char kReadersPath[] = "/holdfast.v1.Access/Readers";
constexpr absl::Duration kReadersTick = absl::Milliseconds(50);
constexpr absl::Duration kPollReadersEvery = absl::Milliseconds(500);
// A member logs each denial, so a poll that it has refused is repeated less often.
constexpr absl::Duration kPollAfterRefusal = absl::Seconds(3);
// A large table may have to cross a slow link.
constexpr absl::Duration kReadersTimeMax = absl::Seconds(10);
// The table may be this much older than the data. Beyond that, callers wait for it, but only for
// the second time, after which they are better off elsewhere.
constexpr absl::Duration kTableLagMax = absl::Seconds(5);
constexpr absl::Duration kTableWaitMax = absl::Seconds(2);
constexpr absl::Duration kDenyCheckEvery = absl::Seconds(1);
// How long clients are told that a member has no leader. Its site agent asks it again by then.
constexpr absl::Duration kLeaderlessFor = absl::Seconds(8);

bool HasData(const AgentMirror& mirror) { return mirror.position().revision != 0; }

uint64_t IncarnationOf(const AgentMirror& mirror) {
  return mirror.position().origin.store.incarnation;
}

}  // namespace

absl::Status NotMirroredBySiteAgent(std::string_view prefix) {
  return absl::NotFoundError("holdfast: this site agent does not mirror " +
                             base::EscapeForMessage(prefix));
}

SiteReaders::SiteReaders(Options options)
    : options_(std::move(options)), file_(options_.dir), deny_file_(options_.dir) {}

void SiteReaders::Start(std::shared_ptr<server::TlsContext> tls) {
  tls_ = std::move(tls);
  table_arrival_ = options_.runtime->Sample();
  if (std::optional<ProvenTable> saved = file_.Load()) Publish({*std::move(saved), {}, ""});
  ReadDenyFile();
  PublishNews();
  timers_.Post([this] { Tick(); });
  const absl::Duration wait_until = options_.runtime->Now() + kTableWaitMax;
  while (!AreAllInStep() && options_.engine->mirrors()->feeder().channel != nullptr &&
         state()->poll_error.empty() && options_.runtime->Now() < wait_until) {
    options_.runtime->Sleep(kReadersTick);
  }
}

void SiteReaders::StopSaving() {
  const std::lock_guard lock(file_mutex_);
  is_saving_ = false;
}

// --- Checking callers ---

// Data from the disk cache needs no comparison, because Tick removes a table that is behind it.
bool SiteReaders::IsInStep(const ProvenTable& table, const AgentMirror& mirror) const {
  if (table.table == nullptr || table.table->incarnation() != IncarnationOf(mirror)) return false;
  const Freshness data = mirror.impl().RecordsFreshness();
  return data.proof() != Proof::kProven || data.source() == Source::kDisk ||
         ProvenAge(table.freshness, options_.runtime->Sample()) <= data.MaxAge() + kTableLagMax;
}

bool SiteReaders::AreAllInStep(const ProvenTable& table) const {
  return std::ranges::all_of(options_.mirrors->all(), [&](const auto& mirror) {
    return !HasData(*mirror) || IsInStep(table, *mirror);
  });
}

absl::Status SiteReaders::CheckTable(const State& now, const SiteReader& reader,
                                     const KeySpan* keys) const {
  const ReaderTable* const table = now.proven.table.get();
  if (table == nullptr)
    return absl::UnavailableError("holdfast: this site agent does not know its readers yet");
  if (table->message().auth_enabled() && now.denied_users.contains(reader.user))
    return server::ErrPermissionDenied();
  return table->Check(reader, ProvenAge(now.proven.freshness, options_.runtime->Sample()), keys);
}

absl::Status SiteReaders::CheckPermission(const SiteReader& reader, const KeySpan* keys) const {
  return CheckTable(*state(), reader, keys);
}

absl::Status SiteReaders::Check(const SiteReader& reader, const AgentMirror& mirror,
                                const KeySpan& keys) const {
  if (!HasData(mirror)) return absl::UnavailableError("holdfast: this site agent has no data yet");
  const std::shared_ptr<const State> now = state();
  if (!IsInStep(now->proven, mirror)) {
    constexpr char kText[] = "holdfast: this site agent cannot confirm who may read its data";
    const absl::Duration since = absl::Nanoseconds(out_of_step_since_ns_.load());
    return options_.runtime->Now() - since < kTableWaitMax ? absl::AbortedError(kText)
                                                           : absl::UnavailableError(kText);
  }
  if (absl::Status allowed = CheckTable(*now, reader, &keys); !allowed.ok()) return allowed;
  // It has dropped an update, which may have been a revocation.
  if (mirror.impl().RecordsFreshness().superseded())
    return absl::UnavailableError("holdfast: the prefix exceeds this site agent's max_bytes");
  return absl::OkStatus();
}

std::string SiteReaders::Problem() const {
  const std::shared_ptr<const State> now = state();
  const ReaderTable* const table = now->proven.table.get();
  // The table would otherwise have at least the site agent's own user.
  if (table != nullptr && table->message().auth_enabled() && table->message().readers().empty())
    return "it can admit nobody: the members need --client-cert-auth, and its user the prefixes";
  if (AreAllInStep(now->proven)) return "";
  const std::string& error = now->poll_error;
  return "no current table of readers: " + (error.empty() ? "no member has responded" : error);
}

// --- Polling ---

void SiteReaders::Tick() {
  timers_.After(kReadersTick, [this] { Tick(); });
  const absl::Duration now = options_.runtime->Now();
  const bool is_in_step = AreAllInStep();
  if (is_in_step) {
    out_of_step_since_ns_ = INT64_MAX;
  } else if (out_of_step_since_ns_ == INT64_MAX) {
    out_of_step_since_ns_ = absl::ToInt64Nanoseconds(now);
    const std::lock_guard lock(file_mutex_);
    if (is_saving_) file_.Remove();
  }
  if (is_in_step || now - absl::Nanoseconds(out_of_step_since_ns_.load()) >= kTableWaitMax) {
    if (const std::string problem = Problem(); !problem.empty() && warnings_.Allow())
      LOG_WARN("serving nobody: {}", problem);
  }
  // A secret is often changed right after a revocation, so new data triggers a poll at once.
  const bool has_news = !is_in_step || options_.mirrors->updates() != updates_polled_;
  if (!is_polling_ && (now >= next_poll_ || (has_news && state()->poll_error.empty()))) Poll();
  if (now < next_deny_check_) return;
  ReadDenyFile();
  PublishNews();
  // This keeps it known whether there is a quorum, so that no load has to wait to find out.
  for (const auto& mirror : options_.mirrors->all()) mirror->catch_up().HasNoLeader();
}

void SiteReaders::Poll() {
  std::shared_ptr<grpc::Channel> channel = options_.engine->mirrors()->feeder().channel;
  // An attempt to connect may end at any time, and the next may succeed at once.
  if (channel == nullptr || channel->GetState(/*try_to_connect=*/false) != GRPC_CHANNEL_READY)
    return;
  const absl::Duration now = options_.runtime->Now();
  is_polling_ = true;
  next_poll_ = now + kPollReadersEvery;
  updates_polled_ = options_.mirrors->updates();
  v1::ReadersRequest request;
  for (const auto& mirror : options_.mirrors->all()) request.add_prefixes(mirror->prefix());
  // After a gap, the store may have been rolled back to another table with the same id.
  if (now - responded_at_ < kTableLagMax) request.set_known_id(known_id_);
  const Envelope envelope = {.path = kReadersPath,
                             .identity = Identity::kAgent,
                             .deadline = now + kReadersTimeMax,
                             .from_agent = true};
  CallFeeder(*options_.members, std::move(channel), envelope, Encode(request),
             [this, asked = options_.runtime->Sample()](Reply reply) {
               timers_.Post([this, asked, reply = std::move(reply)] { OnPollReply(asked, reply); });
             });
}

void SiteReaders::OnPollReply(const base::ClockSample& asked, const Reply& reply) {
  is_polling_ = false;
  const absl::Duration now = options_.runtime->Now();
  State next = *state();
  v1::ReadersResponse response;
  if (!reply.status.ok() || !Decode(reply.body, &response)) {
    const grpc::StatusCode code = reply.status.error_code();
    next.poll_error = base::EscapeForMessage(reply.status.error_message());
    if (code == grpc::StatusCode::PERMISSION_DENIED)
      next.poll_error += fmt::format(": let its user read the key {}", protocol::kReadersKey);
    if (code == grpc::StatusCode::UNIMPLEMENTED) next.poll_error = "the member needs an upgrade";
    if (code != grpc::StatusCode::UNAVAILABLE) next_poll_ = now + kPollAfterRefusal;
    return Publish(std::move(next));
  }
  next.poll_error.clear();
  const uint64_t member = response.header().member_id();
  response.has_leader() ? void(leaderless_.erase(member)) : void(leaderless_[member] = now);
  const uint64_t incarnation =
      internal::ParseIncarnation(Find(reply.trailers, server::kIncarnationKey));
  // The table of another store says nothing about the data, and must not replace the one that does.
  if (std::ranges::any_of(options_.mirrors->all(), [incarnation](const auto& mirror) {
        return HasData(*mirror) && IncarnationOf(*mirror) == incarnation;
      })) {
    internal::Claim freshness = {.at = asked};
    AgeFromTrailers(reply.trailers).FillClaim(&freshness);
    if (response.has_leader()) members_hash_ = response.members();
    next.proven = Merge(incarnation, response, freshness);
    responded_at_ = now;
    const std::lock_guard lock(file_mutex_);
    if (is_saving_) AreAllInStep(next.proven) ? file_.Save(next.proven) : file_.Remove();
  }
  Publish(std::move(next));
  PublishNews();
}

// A member that lags must not bring back a revoked permission. Without a quorum, each member may
// also have a revocation of its own, so only a fresh response ends one.
ProvenTable SiteReaders::Merge(uint64_t incarnation, v1::ReadersResponse& response,
                               const internal::Claim& freshness) {
  const base::ClockSample now = options_.runtime->Sample();
  const ProvenTable known = state()->proven;
  const bool is_fresh = ProvenAge(freshness, now) <= kFreshWithin;
  const bool is_same_store = known.table != nullptr && known.table->incarnation() == incarnation;
  if (!response.has_table()) {
    if (!is_same_store || (is_fresh && has_carried_denials_)) known_id_ = 0;
    if (!is_same_store || ProvenAge(freshness, now) >= ProvenAge(known.freshness, now))
      return known;
    return {known.table, freshness};
  }
  ProvenTable next = {nullptr, freshness};
  v1::ReaderTable message = std::move(*response.mutable_table());
  if (is_same_store && message.id() == known.table->message().id() && !is_fresh &&
      ProvenAge(known.freshness, now) < ProvenAge(freshness, now)) {
    next.freshness = known.freshness;
  } else if (is_same_store && response.index() < known.table->message().valid_from() &&
             !IsProvenLater(freshness, table_arrival_)) {
    v1::ReaderTable lagging = std::exchange(message, known.table->message());
    has_carried_denials_ |= !is_fresh && AddDenials(lagging, &message);
    next.freshness = known.freshness;
  } else if (is_fresh) {
    has_carried_denials_ = false;
  }
  if (is_same_store && !is_fresh)
    has_carried_denials_ |= AddDenials(known.table->message(), &message);
  known_id_ = message.id();
  if (is_same_store && message.SerializeAsString() == known.table->message().SerializeAsString())
    return {known.table, next.freshness};
  table_arrival_ = now;
  next.table = std::make_shared<ReaderTable>(incarnation, std::move(message));
  return next;
}

// The listener gets the revocations first, so that no connection passes the table unchecked.
void SiteReaders::Publish(State next) {
  if (tls_ != nullptr && next.proven.table != nullptr) {
    const auto& hostnames = next.proven.table->message().allowed_hostnames();
    tls_->SetAllowedHostnames({hostnames.begin(), hostnames.end()});
    tls_->SetRevokedByCluster(next.proven.table->revoked());
  }
  state_ = std::make_shared<const State>(std::move(next));
}

void SiteReaders::ReadDenyFile() {
  next_deny_check_ = options_.runtime->Now() + kDenyCheckEvery;
  const std::shared_ptr<const State> now = state();
  auto names = deny_file_.ReadIfChanged([&now](std::string_view name) {
    return now->proven.table == nullptr || now->proven.table->MayHaveUser(name);
  });
  if (names.has_value()) Publish({now->proven, *std::move(names), now->poll_error});
}

void SiteReaders::PublishNews() {
  const absl::Duration oldest = options_.runtime->Now() - kLeaderlessFor;
  std::erase_if(leaderless_, [oldest](const auto& member) { return member.second < oldest; });
  v1::BookmarkExtension news;
  news.set_members(members_hash_);
  news.set_callers(options_.callers());
  for (const auto& [member, time] : leaderless_) news.add_leaderless_members(member);
  options_.mirrors->hub().SetSiteNews(std::move(news));
}

}  // namespace holdfast::agent
