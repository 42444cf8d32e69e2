// The C interface of the checks of Accounts. It only converts arguments and results.
#include "client/c/c_accounts.h"

#include <iterator>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "client/c/c_bridge.h"
#include "holdfast/account_records.h"
#include "holdfast/accounts.h"

namespace bridge = holdfast::c_bridge;

struct hf_identity {
  holdfast::Identity who;
};

namespace {

hf_code ReturnThroughOut(absl::StatusOr<holdfast::Identity> who, hf_identity** out,
                         hf_error** error) {
  if (!who.ok()) return bridge::Fail(who.status(), error);
  *out = new hf_identity{*std::move(who)};
  return HF_OK;
}

hf_code ReturnThroughOut(const absl::StatusOr<std::string>& text, char** out, hf_error** error) {
  if (!text.ok()) return bridge::Fail(text.status(), error);
  *out = bridge::Copy(*text);
  return HF_OK;
}

const char* ScopeAt(const std::vector<std::string>& scopes, size_t index) {
  return index < scopes.size() ? scopes[index].c_str() : nullptr;
}

}  // namespace

extern "C" {

hf_code hf_accounts_open(hf_client* client, hf_bytes prefix, hf_bytes signing_prefix,
                         hf_accounts** out, hf_error** error) {
  auto accounts = holdfast::Accounts::Open(
      client == nullptr ? nullptr : client->client.get(), bridge::View(prefix),
      {.signing_prefix = std::string(bridge::View(signing_prefix))});
  if (!accounts.ok()) return bridge::Fail(accounts.status(), error);
  *out = new hf_accounts{client, *std::move(accounts)};
  return HF_OK;
}

void hf_accounts_free(hf_accounts* accounts) { delete accounts; }

hf_code hf_accounts_check_password(const hf_accounts* accounts, hf_bytes name, hf_bytes password,
                                   hf_identity** out, hf_error** error) {
  return ReturnThroughOut(
      accounts->accounts->CheckPassword(bridge::View(name), bridge::View(password)), out, error);
}

hf_code hf_accounts_check_api_key(const hf_accounts* accounts, hf_bytes key, hf_identity** out,
                                  hf_error** error) {
  return ReturnThroughOut(accounts->accounts->CheckApiKey(bridge::View(key)), out, error);
}

hf_identity* hf_accounts_check_api_key_reply(const hf_accounts* accounts, const char* key,
                                             size_t key_size, hf_reply* reply) {
  hf_identity* who = nullptr;
  reply->size = HF_NO_REPLY;
  if (hf_accounts_check_api_key(accounts, {key, key_size}, &who, &reply->error) != HF_OK)
    return nullptr;
  std::string names = hf_identity_name(who);
  for (size_t i = 0; const char* const scope = hf_identity_scope(who, i); ++i)
    names.append(1, '\0').append(scope);
  bridge::SetReply(names, reply);
  return who;
}

hf_code hf_accounts_check_session(const hf_accounts* accounts, hf_bytes token, hf_identity** out,
                                  hf_error** error) {
  return ReturnThroughOut(accounts->accounts->CheckSession(bridge::View(token)), out, error);
}

hf_code hf_accounts_issue_session(const hf_accounts* accounts, const hf_identity* who,
                                  uint64_t life_ms, const char* const* scopes, char** token,
                                  hf_error** error) {
  holdfast::Identity narrowed = who == nullptr ? holdfast::Identity() : who->who;
  narrowed.scopes = bridge::ListOf(scopes).value_or(narrowed.scopes);
  return ReturnThroughOut(accounts->accounts->IssueSession(narrowed, bridge::FromMs(life_ms)),
                          token, error);
}

hf_code hf_hash_password(hf_bytes password, int cost, char** hash, hf_error** error) {
  if (cost == 0) cost = holdfast::accounts::kCostDefault;
  return ReturnThroughOut(holdfast::accounts::HashPassword(bridge::View(password), cost), hash,
                          error);
}

const char* hf_identity_name(const hf_identity* who) { return who->who.name.c_str(); }
int hf_identity_has(const hf_identity* who, hf_bytes scope) {
  return who->who.Has(bridge::View(scope)) ? 1 : 0;
}
const char* hf_identity_scope(const hf_identity* who, size_t index) {
  return ScopeAt(who->who.scopes, index);
}
const char* hf_identity_withheld_scope(const hf_identity* who, size_t index) {
  return ScopeAt(who->who.withheld_scopes, index);
}
const char* hf_identity_field(const hf_identity* who, hf_bytes name) {
  const auto field = who->who.fields.find(bridge::View(name));
  return field != who->who.fields.end() ? field->second.c_str() : nullptr;
}
const char* hf_identity_field_name(const hf_identity* who, size_t index) {
  const holdfast::AccountFields& fields = who->who.fields;
  if (index >= fields.size()) return nullptr;
  return std::next(fields.begin(), static_cast<ptrdiff_t>(index))->first.c_str();
}
int64_t hf_identity_expires(const hf_identity* who) {
  return absl::ToUnixSeconds(who->who.expires);
}
hf_freshness hf_identity_freshness(const hf_identity* who) { return bridge::ToC(who->who.fresh); }
int hf_identity_clock_synchronized(const hf_identity* who) {
  return who->who.clock_synchronized ? 1 : 0;
}
void hf_identity_free(hf_identity* who) { delete who; }

}  // extern "C"
