#include "server/request/client_table.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <utility>
#include <vector>

#include "base/endpoint.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "base/utf8.h"
#include "protocol/account_changes.h"
#include "protocol/live_key_limit.h"

namespace holdfast::server {
namespace {

constexpr size_t kLinkBytesMax = 32;
// What an entry takes beside its report.
constexpr size_t kEntryBytes = 256;
// The memory for the prefixes of a client that has gone, and what each takes beside its bytes.
constexpr size_t kFormerPrefixesBytesMax = 1024;
constexpr size_t kFormerPrefixBytes = 48;

bool IsPrintable(std::string_view text) {
  return std::ranges::all_of(text, [](char c) { return c > ' ' && c < '\x7f'; });
}

void Cut(std::string* text, size_t max) {
  if (text->size() > max) text->resize(max);
}

// A protobuf string must stay UTF-8, also where it was cut.
void CutText(std::string* text, size_t max) {
  max = base::CharacterStart(*text, max);
  Cut(text, max);
  // Letters of every script stay, if nothing among them is hidden.
  if (base::EscapeForMessage(*text, max) == *text) return;
  for (char& c : *text) {
    if (c < ' ' || c > '~') c = '?';
  }
}

void CutLiveKeys(v1::PrefixReport* report) {
  auto& keys = *report->mutable_live_keys();
  int kept = 0;
  for (size_t bytes = 0; kept < keys.size(); ++kept) {
    bytes += std::max<size_t>(keys[kept].key().size(), 1);
    if (bytes > protocol::kReportedLiveKeyBytesMax) break;
  }
  keys.DeleteSubrange(kept, keys.size() - kept);
}

void CutLostRevocations(v1::PrefixReport* report) {
  auto& lost = *report->mutable_lost_revocations();
  int kept = 0;
  for (size_t bytes = 0; kept < std::min(lost.size(), protocol::kReportedLostRevocationsMax);
       ++kept) {
    bytes += lost[kept].ByteSizeLong();
    if (bytes > protocol::kReportedLostRevocationBytesMax) break;
  }
  lost.DeleteSubrange(kept, lost.size() - kept);
}

void CutSite(v1::ReportRequest::Site* site) {
  while (site->silent_size() > ClientTable::kReportedEndpointsMax)
    site->mutable_silent()->RemoveLast();
  for (std::string& address : *site->mutable_silent())
    CutText(&address, ClientTable::kTextBytesMax);
  CutText(site->mutable_why(), ClientTable::kTextBytesMax);
}

size_t LinkIndex(std::string_view link) {
  const auto& links = ClientTable::kLinks;
  const auto found = std::find(links.begin(), links.end() - 1, link);
  return static_cast<size_t>(found - links.begin());
}

}  // namespace

absl::Status ClientTable::Take(v1::ReportRequest report, std::string_view peer,
                               std::shared_ptr<void> attachment) {
  const std::string id = report.client_id();
  if (id.empty() || id.size() > kIdBytesMax || !IsPrintable(id)) {
    return absl::InvalidArgumentError(
        fmt::format("holdfast: client_id is '{}': use 1 to {} printable characters",
                    base::Printable(id), kIdBytesMax));
  }
  if (report.prefixes_size() > static_cast<int>(kPrefixesMax)) {
    return absl::InvalidArgumentError(
        fmt::format("holdfast: the report has {} prefixes, and the limit is {}",
                    report.prefixes_size(), kPrefixesMax));
  }
  CutText(report.mutable_name(), kTextBytesMax);
  CutText(report.mutable_version(), kTextBytesMax);
  for (v1::PrefixReport& prefix : *report.mutable_prefixes()) {
    Cut(prefix.mutable_prefix(), kPrefixBytesMax);
    CutText(prefix.mutable_link(), kLinkBytesMax);
    CutText(prefix.mutable_source(), kLinkBytesMax);
    CutText(prefix.mutable_hold(), kLinkBytesMax);
    CutText(prefix.mutable_refused_why(), kTextBytesMax);
    CutText(prefix.mutable_problem(), kTextBytesMax);
    CutLiveKeys(&prefix);
    CutLostRevocations(&prefix);
  }
  while (std::cmp_greater(report.never_stale_size(), kPrefixesMax))
    report.mutable_never_stale()->RemoveLast();
  for (std::string& prefix : *report.mutable_never_stale()) Cut(&prefix, kPrefixBytesMax);
  // A part of the list would seem to leave members out.
  if (report.endpoints_size() > kReportedEndpointsMax) report.clear_endpoints();
  for (auto& endpoint : *report.mutable_endpoints())
    CutText(endpoint.mutable_address(), kTextBytesMax);
  if (report.has_site()) CutSite(report.mutable_site());
  report.clear_former_prefixes();
  report.DiscardUnknownFields();
  std::bitset<kPrefixesMax> watched;
  for (int i = 0; i < report.prefixes_size(); ++i)
    watched[i] = watches().Has(report.prefixes(i).prefix(), std::string(peer));

  std::lock_guard lock(mutex_);
  Expire();
  const auto known = lookup_.find(id);
  const bool is_known = known != lookup_.end();
  refusals_ += NewRefusals(is_known ? &(*known->second)->report : nullptr, report);
  const base::ClockSample now = clock_->Sample();
  const base::ClockSample first_heard = is_known ? (*known->second)->first_heard : now;
  if (report.disconnected()) {
    if (is_known) Remember(**known->second, /*has_left=*/false);
  } else if (report.leaving()) {
    Remember({is_known ? (*known->second)->report : report, "", 0, now, {}, first_heard},
             /*has_left=*/true);
  }
  if (is_known) Remove(known->second);
  if (report.leaving()) return absl::OkStatus();
  const size_t bytes = report.ByteSizeLong() + peer.size() + kEntryBytes;
  clients_.push_front(
      std::make_shared<Client>(Client{std::move(report), std::string(peer), bytes, now, watched,
                                      first_heard, std::move(attachment)}));
  lookup_[id] = clients_.begin();
  bytes_ += bytes;
  while (clients_.size() > options_.clients || bytes_ > options_.bytes) {
    overflowed_at_ = now;
    Remove(std::prev(clients_.end()));
  }
  return absl::OkStatus();
}

void ClientTable::Remove(Clients::iterator client) {
  bytes_ -= (*client)->bytes;
  lookup_.erase((*client)->report.client_id());
  clients_.erase(client);
}

void ClientTable::Expire() {
  const base::ClockSample now = clock_->Sample();
  while (!clients_.empty() && base::Elapsed(clients_.back()->heard, now) > options_.forget_after) {
    Remember(*clients_.back(), /*has_left=*/false);
    Remove(std::prev(clients_.end()));
  }
  while (!former_.empty() && (former_.size() > options_.clients ||
                              base::Elapsed(former_.back()->heard, now) > kRememberedFor))
    former_.pop_back();
}

void ClientTable::Remember(const Client& client, bool has_left) {
  Client former = {{}, client.peer, 0, client.heard, {}, client.first_heard};
  former.report.set_client_id(client.report.client_id());
  former.report.set_name(client.report.name());
  former.report.set_leaving(has_left);
  former.report.set_disconnected(true);
  size_t bytes = 0;
  for (const v1::PrefixReport& mirror : client.report.prefixes()) {
    bytes += kFormerPrefixBytes + mirror.prefix().size();
    if (bytes > kFormerPrefixesBytesMax) break;
    former.report.add_former_prefixes(mirror.prefix());
  }
  former_.push_front(std::make_shared<Client>(std::move(former)));
}

void ClientTable::VisitRemembered(
    const std::function<void(const v1::ReportRequest&, const std::string&, const Presence&)>&
        visit) {
  auto all = Current();
  {
    const std::lock_guard lock(mutex_);
    all.insert(all.end(), former_.begin(), former_.end());
  }
  const base::ClockSample now = clock_->Sample();
  for (const auto& client : all) {
    const v1::ReportRequest& report = client->report;
    Presence presence = {base::Elapsed(client->heard, now), base::Elapsed(client->first_heard, now),
                         client->watched.none() && !report.disconnected(), report.leaving()};
    for (const v1::PrefixReport& mirror : report.prefixes())
      presence.is_connected |= watches().Has(mirror.prefix(), client->peer);
    if (presence.heard_ago <= kRememberedFor) visit(report, client->peer, presence);
  }
}

uint64_t ClientTable::NewRefusals(const v1::ReportRequest* before, const v1::ReportRequest& now) {
  uint64_t count = 0;
  for (const v1::PrefixReport& prefix : now.prefixes()) {
    if (prefix.refused_revision() == 0) continue;
    const bool known =
        before != nullptr && std::ranges::any_of(before->prefixes(), [&](const auto& old) {
          return old.prefix() == prefix.prefix() &&
                 old.refused_revision() == prefix.refused_revision();
        });
    if (!known) ++count;
  }
  return count;
}

void ClientTable::Fill(v1::ClientsResponse* response) {
  Visit([response](const v1::ReportRequest& report, std::string_view peer, absl::Duration ago) {
    v1::ClientsResponse::Client* out = response->add_clients();
    *out->mutable_report() = report;
    out->set_peer(std::string(peer));
    out->set_heard_ms_ago(static_cast<uint64_t>(absl::ToInt64Milliseconds(ago)));
  });
}

std::vector<std::shared_ptr<const ClientTable::Client>> ClientTable::Current() {
  std::lock_guard lock(mutex_);
  Expire();
  return {clients_.begin(), clients_.end()};
}

void ClientTable::VisitConnected(const MirrorVisitor& visit) {
  const auto all = Current();
  const base::ClockSample now = clock_->Sample();
  for (const auto& client : all) {
    for (int i = 0; i < client->report.prefixes_size(); ++i) {
      if (HasDisconnected(*client, i)) continue;
      visit(client->report, client->report.prefixes(i), client->peer,
            base::Elapsed(client->heard, now));
    }
  }
}

bool ClientTable::HasDisconnected(const Client& client, int mirror) const {
  return client.watched[mirror] &&
         !watches().Has(client.report.prefixes(mirror).prefix(), client.peer);
}

void ClientTable::VisitWithCurrentLinks(const Visitor& visit) {
  const auto all = Current();
  const base::ClockSample now = clock_->Sample();
  for (const auto& client : all) {
    std::optional<v1::ReportRequest> changed;
    for (int i = 0; i < client->report.prefixes_size(); ++i) {
      if (!HasDisconnected(*client, i)) continue;
      if (!changed.has_value()) changed = client->report;
      changed->mutable_prefixes(i)->set_link("disconnected");
    }
    visit(changed.has_value() ? *changed : client->report, client->peer,
          base::Elapsed(client->heard, now));
  }
}

void ClientTable::Visit(const Visitor& visit) {
  const auto all = Current();
  const base::ClockSample now = clock_->Sample();
  for (const auto& client : all) {
    visit(client->report, client->peer, base::Elapsed(client->heard, now));
  }
}

CredentialPrefixes ClientTable::FindRevocations() {
  CredentialPrefixes held;
  Visit([&](const v1::ReportRequest& report, std::string_view peer, absl::Duration /*ago*/) {
    for (const v1::PrefixReport& mirror : report.prefixes()) {
      if (!mirror.revocations() || held.contains(mirror.prefix())) continue;
      held[mirror.prefix()] =
          fmt::format("{} at {}", base::EscapeForMessage(report.name()), base::WithoutPort(peer));
    }
  });
  return held;
}

std::array<uint64_t, ClientTable::kLinks.size()> ClientTable::CountByLink() {
  std::lock_guard lock(mutex_);
  Expire();
  std::array<uint64_t, kLinks.size()> counts{};
  for (const auto& client : clients_) {
    for (const v1::PrefixReport& prefix : client->report.prefixes()) {
      ++counts[LinkIndex(prefix.link())];
    }
  }
  return counts;
}

uint64_t ClientTable::clients() {
  std::lock_guard lock(mutex_);
  Expire();
  return clients_.size();
}

bool ClientTable::HasOverflowed() const {
  const std::lock_guard lock(mutex_);
  return overflowed_at_.has_value() &&
         base::Elapsed(*overflowed_at_, clock_->Sample()) <= options_.forget_after;
}

uint64_t ClientTable::refusals() const {
  std::lock_guard lock(mutex_);
  return refusals_;
}

}  // namespace holdfast::server
