#include "server/auth/reader_listing.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <functional>
#include <map>
#include <optional>
#include <string_view>
#include <vector>

#include "base/prefix_end.h"
#include "protocol/client_limits.h"
#include "protocol/record_digest.h"
#include "protocol/site_agents.h"
#include "server/request/site_caller.h"

namespace holdfast::server {
namespace {

bool TouchesPrefix(std::string_view begin, std::string_view end, const std::string& prefix) {
  return begin.starts_with(prefix) || (begin < prefix && (end.empty() || end > prefix));
}

v1::Readable ReadablePartOf(const CallerPermissions& user, const v1::ReadersRequest& request) {
  v1::Readable readable;
  const auto add = [&](std::string_view begin, std::string_view end, uint64_t max_age_ms) {
    if (std::ranges::none_of(request.prefixes(), std::bind_front(TouchesPrefix, begin, end)))
      return;
    v1::Readable::Interval& interval = *readable.add_intervals();
    // No key is empty, so the first possible key stands for the start of the empty prefix.
    if (begin != storage::KeySpan::kZero) interval.set_begin(std::string(begin));
    interval.set_end(std::string(end));
    interval.set_max_age_ms(max_age_ms);
  };
  user.ForEachPermitted(AccessMode::kRead, add);
  auto& intervals = *readable.mutable_intervals();
  std::sort(intervals.pointer_begin(), intervals.pointer_end(),
            [](const auto* a, const auto* b) { return a->begin() < b->begin(); });
  return readable;
}

// A caller learns who may read only those prefixes that it may read itself.
v1::ReadersRequest PermittedPartOf(const v1::ReadersRequest& request,
                                   const CallerPermissions& caller) {
  v1::ReadersRequest permitted;
  for (const std::string& prefix : request.prefixes()) {
    const std::string end = base::PrefixEnd(prefix);
    const std::string_view first = prefix.empty() ? storage::KeySpan::kZero : prefix;
    if (caller.CheckKeys(AccessMode::kRead, storage::KeySpan::Of(first, end)).ok())
      permitted.add_prefixes(prefix);
  }
  return permitted;
}

}  // namespace

absl::Status ReaderListing::Fill(const CallerPermissions& caller, const v1::ReadersRequest& request,
                                 v1::ReadersResponse* response) {
  if (absl::Status status = CheckIsSiteAgent(caller); !status.ok()) return status;
  if (std::cmp_greater(request.prefixes_size(), protocol::kClientPrefixesMax)) {
    return absl::InvalidArgumentError(fmt::format(
        "holdfast: a site agent can have at most {} prefixes", protocol::kClientPrefixesMax));
  }
  // The index is read first, so that the tables are at least that new.
  const Index applied = host_.machine->applied_state().index;
  const std::shared_ptr<const AuthTables> tables = host_.machine->auth();
  response->set_index(std::max(applied, tables->valid_from).value);
  response->set_has_leader(static_cast<bool>(host_.node->status().leader));
  response->set_members(HashOfMembers());
  UpdateRevocations(*tables);
  const v1::ReadersRequest permitted = PermittedPartOf(request, caller);
  const std::string version =
      fmt::format("{} {} {} {}", tables->state.revision(), tables->enabled(), common_hash_,
                  permitted.prefixes_size());
  const uint64_t id = protocol::DigestOfContent("", version).low | 1;
  if (id == request.known_id()) return absl::OkStatus();
  v1::ReaderTable& table = *response->mutable_table() = common_;
  table.set_id(id);
  table.set_valid_from(tables->valid_from.value);
  table.set_auth_enabled(tables->enabled());
  const bool identifies_users = tls_ != nullptr && tls_->options().client_cert_auth;
  return tables->enabled() && identifies_users ? AddReaders(tables, permitted, &table)
                                               : absl::OkStatus();
}

void ReaderListing::UpdateRevocations(const AuthTables& tables) {
  const Certificates of_file = tls_ != nullptr ? tls_->revoked_by_file() : tables.revoked;
  const Revocations now = {tables.revoked, of_file, host_.admission->denials_version()};
  if (std::exchange(revocations_, now) == now) return;
  common_.Clear();
  base::CertificateSet revoked = *tables.revoked;
  revoked.insert(of_file->begin(), of_file->end());
  for (const auto& [number, id] : revoked) common_.add_revoked_certificates(id);
  if (tls_ != nullptr) {
    const std::vector<std::string>& hostnames = tls_->options().allowed_hostnames;
    common_.mutable_allowed_hostnames()->Add(hostnames.begin(), hostnames.end());
    common_.set_needs_certificate(!tls_->options().trusted_ca_file.empty());
  }
  denied_users_ = host_.admission->DeniedUsers();
  const std::string settings =
      fmt::format("{} {}", tls_ != nullptr && tls_->options().client_cert_auth, denied_users_);
  common_hash_ = protocol::DigestOfContent(settings, common_.SerializeAsString()).low;
}

// Users with the same roles share a grant, so the table grows with the users and not with the
// product of users and permissions.
absl::Status ReaderListing::AddReaders(const std::shared_ptr<const AuthTables>& tables,
                                       const v1::ReadersRequest& request,
                                       v1::ReaderTable* table) const {
  std::map<std::vector<std::string>, std::optional<uint32_t>> grant_of_roles;
  size_t bytes = table->ByteSizeLong();
  for (const UserRecord* const user : tables->SortedUsers()) {
    const auto [entry, is_new] = grant_of_roles.try_emplace(tables->RolesOf(*user));
    std::optional<uint32_t>& grant = entry->second;
    if (is_new) {
      v1::Readable readable =
          ReadablePartOf(CallerPermissions(tables, {Caller::Kind::kUser, user->id()}), request);
      if (readable.intervals().empty()) continue;
      bytes += readable.ByteSizeLong();
      grant = table->grants_size();
      *table->add_grants() = std::move(readable);
    }
    if (!grant.has_value()) continue;
    v1::ReaderTable::Reader& reader = *table->add_readers();
    reader.set_user(user->name());
    reader.set_max_age_ms(user->max_age_ms());
    reader.set_grant(*grant);
    reader.set_is_denied(denied_users_.contains(user->name()));
    bytes += reader.ByteSizeLong();
    if (bytes > protocol::kReaderTableBytesMax) {
      return absl::FailedPreconditionError(fmt::format(
          "holdfast: the readers of these prefixes take more than {} MiB: give the site "
          "agent narrower prefixes, or let more users share a role",
          protocol::kReaderTableBytesMax >> 20));
    }
  }
  return absl::OkStatus();
}

uint64_t ReaderListing::HashOfMembers() const {
  std::string text;
  for (const NodeId id : host_.node->status().membership->All()) {
    const MemberAttributes member = host_.machine->member(id.value).value_or(MemberAttributes());
    text += fmt::format("{} {}\n", id.value, fmt::join(member.client_urls, " "));
  }
  return protocol::DigestOfContent("", text).low | 1;
}

}  // namespace holdfast::server
