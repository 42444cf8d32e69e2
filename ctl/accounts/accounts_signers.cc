// The subcommands of `holdfastctl accounts` that manage signers, which are the keys that sign login
// sessions (Accounts U7).
#include <algorithm>

#include <fmt/format.h>

#include "base/jwt.h"
#include "ctl/accounts/accounts_handler.h"
#include "ctl/common/json_fields.h"

namespace holdfast::ctl::accounts_handler {
namespace {

using accounts::Signer;

absl::Status ForEachSigner(
    AccountsHandler& handler,
    absl::FunctionRef<void(const std::string& id, const EntryView&, Signer&)> visit) {
  const std::string folder = accounts::SignerPath(handler.args.prefix, "");
  return handler.store.ForEachEntry(folder, [&](const EntryView& entry) {
    auto signer = accounts::Parse<Signer>(entry);
    if (signer.ok()) visit(std::string(entry.key.substr(folder.size())), entry, *signer);
  });
}

// Returns the operations that delete both the signer's public record and its private key.
std::vector<Op> SignerRemovalOps(const AccountsHandler& handler, const std::string& id) {
  std::vector<Op> ops = handler.store.RemovalOps(accounts::SignerPath(handler.args.prefix, id));
  ops.push_back(Op::Delete(handler.args.signing_prefix + id));
  return ops;
}

}  // namespace

AccountsResult AddSigner(AccountsHandler& handler) {
  const AccountsArgs& args = handler.args;
  const int64_t takeover = handler.store.now() + absl::ToInt64Seconds(args.after);
  const int64_t end = takeover + absl::ToInt64Seconds(args.keep);
  Txn txn;
  bool others = false;
  absl::Status status =
      ForEachSigner(handler, [&](const std::string& id, const EntryView& entry, Signer& old) {
        const int64_t until = old.until.value_or(INT64_MAX);
        others = others || until > handler.store.now();
        // A signer that has yet to start must not take over from the new one.
        const bool starts_later = until > handler.store.now() && old.from.value_or(0) >= takeover;
        if (until > end || starts_later) {
          old.until = std::min(until, end);
          if (starts_later) old.from = takeover - 1;
          txn.If({CompareUnchanged(entry)}).Then({Op::Put(entry.key, accounts::ToJson(old))});
        } else if (until <= handler.store.now() && txn.then_ops().size() < kWritesPerTxn / 2) {
          txn.If({CompareUnchanged(entry)}).Then(SignerRemovalOps(handler, id));
        }
      });
  accounts::MadeSigner made = accounts::NewSigner();
  const int64_t from = others ? takeover : handler.store.now();
  made.record.from = from;
  txn.Then({Op::Put(accounts::SignerPath(args.prefix, made.id), accounts::ToJson(made.record)),
            Op::Put(args.signing_prefix + made.id, accounts::ToJson(made.key))});
  // The expired signers may be a large share of the records.
  if (status.ok()) status = handler.store.Commit(txn, internal::AccountStore::Effect::kAccepted);
  if (!status.ok()) return status;
  return AccountsOutput{
      fmt::format("Signer {} signs from {}{}\n", made.id, UtcText(from),
                  others ? "; sessions of the previous signers expire by " + UtcText(end) : ""),
      {{"id", made.id}, {"from", from}}};
}

AccountsResult RemoveSigner(AccountsHandler& handler) {
  const std::string& id = handler.args.subject;
  absl::Status status = handler.store.Fetch(accounts::SignerPath(handler.args.prefix, id)).status();
  if (absl::IsNotFound(status) && handler.store.Fetch(handler.args.signing_prefix + id).ok())
    status = absl::OkStatus();
  if (status.ok()) status = handler.store.Commit(Txn().Then(SignerRemovalOps(handler, id)));
  if (!status.ok()) return status;
  return AccountsOutput{fmt::format("Signer {} removed; its sessions are ended\n", id),
                        {{"id", id}}};
}

AccountsResult PrintJwks(AccountsHandler& handler) {
  nlohmann::json set = {{"keys", nlohmann::json::array()}};
  const absl::Status status =
      ForEachSigner(handler, [&](const std::string& id, const EntryView&, const Signer& signer) {
        if (signer.until.value_or(INT64_MAX) <= handler.store.now()) return;
        set["keys"].push_back({{"kty", "OKP"},
                               {"crv", "Ed25519"},
                               {"alg", "EdDSA"},
                               {"use", "sig"},
                               {"kid", id},
                               {"x", base::ToBase64Url(signer.public_key)}});
      });
  if (!status.ok()) return status;
  return AccountsOutput{JsonLine(set), set};
}

}  // namespace holdfast::ctl::accounts_handler
