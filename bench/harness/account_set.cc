#include "bench/harness/account_set.h"

#include <fmt/format.h>

#include <utility>

#include "base/password.h"

namespace holdfast::bench {
namespace {

constexpr size_t kAccountPutsInTxn = 120;  // A member accepts up to 128.
constexpr absl::Duration kAccountPutDeadline = absl::Seconds(30);

}  // namespace

absl::StatusOr<std::vector<Person>> MakePeople(size_t count, size_t with_password, int cost) {
  std::vector<Person> people;
  people.reserve(count);
  for (size_t i = 0; i < count; ++i) {
    Person person = {.name = fmt::format("person-{}", i), .record = accounts::NewUser()};
    if (i < with_password) person.password = fmt::format("correct horse {}", i);
    const auto hash = i < with_password ? accounts::HashPassword(person.password, cost)
                                        : base::UnmatchableHash(cost);
    if (!hash.ok()) return hash.status();
    person.record.hash = *hash;
    person.record.scopes = {"read", "write"};
    person.record.fresh_scopes = {kFreshScope};
    person.key = accounts::NewApiKey(person.name, person.record);
    person.key.record.scopes.emplace_back(kFreshScope);
    people.push_back(std::move(person));
  }
  return people;
}

absl::Status StorePeople(Client& client, const std::vector<Person>& people, size_t count) {
  const accounts::MadeSigner signer = accounts::NewSigner();
  std::vector<Op> puts = {
      Op::Put(accounts::SignerPath(kAccountsPrefix, signer.id), ToJson(signer.record)),
      Op::Put(accounts::SigningPrefixOf(kAccountsPrefix) + signer.id, ToJson(signer.key))};
  for (size_t i = 0; i < count; ++i) {
    const accounts::MadeApiKey& key = people[i].key;
    puts.push_back(Op::Put(people[i].path(), ToJson(people[i].record)));
    puts.push_back(Op::Put(accounts::ApiKeyPath(kAccountsPrefix, key.id), ToJson(key.record)));
    if (puts.size() < kAccountPutsInTxn && i + 1 < count) continue;
    const auto done =
        client.Commit(Txn().Then(std::exchange(puts, {})), {.deadline = kAccountPutDeadline});
    if (!done.ok()) return done.status();
  }
  return absl::OkStatus();
}

absl::StatusOr<uint64_t> SetDisabled(Client& client, const Person& person, bool disabled) {
  accounts::User record = person.record;
  record.disabled = disabled;
  const auto put = client.Put(person.path(), ToJson(record), {.deadline = kAccountPutDeadline});
  if (!put.ok()) return put.status();
  return put->token.revision;
}

}  // namespace holdfast::bench
