// The subcommands of `holdfastctl accounts` that manage signers, which are the keys that sign login
// sessions (Accounts U7).
#include <fmt/format.h>

#include "base/jwt.h"
#include "client/ctl/accounts/accounts_handler.h"
#include "client/ctl/json_fields.h"

namespace holdfast::ctl::accounts_desk {
namespace {

using accounts::Signer;

absl::Status EachSigner(
    Desk& desk, absl::FunctionRef<void(const std::string& id, const EntryView&, Signer&)> visit) {
  const std::string folder = accounts::SignerPath(desk.args.prefix, "");
  return desk.Each(folder, [&](const EntryView& entry) {
    auto signer = accounts::Parse<Signer>(entry);
    if (signer.ok()) visit(std::string(entry.key.substr(folder.size())), entry, *signer);
  });
}

// Returns the operations that delete both the signer's public record and its private key.
std::vector<Op> BothHalvesGo(const Desk& desk, const std::string& id) {
  std::vector<Op> ops = desk.Removal(accounts::SignerPath(desk.args.prefix, id));
  ops.push_back(Op::Delete(desk.args.signing_prefix + id));
  return ops;
}

}  // namespace

Reported AddSigner(Desk& desk) {
  const AccountsArgs& args = desk.args;
  const int64_t takeover = desk.now + absl::ToInt64Seconds(args.after);
  const int64_t end = takeover + absl::ToInt64Seconds(args.keep);
  Txn txn;
  bool others = false;
  absl::Status status =
      EachSigner(desk, [&](const std::string& id, const EntryView& entry, Signer& old) {
        const int64_t until = old.until.value_or(INT64_MAX);
        others = others || until > desk.now;
        if (until > end) {
          old.until = end;
          txn.If({Unchanged(entry)}).Then({Op::Put(entry.key, accounts::ToJson(old))});
        } else if (until <= desk.now && txn.then_ops().size() < kWritesPerTxn / 2) {
          txn.If({Unchanged(entry)}).Then(BothHalvesGo(desk, id));
        }
      });
  accounts::MadeSigner made = accounts::NewSigner();
  const int64_t from = others ? takeover : desk.now;
  made.record.from = from;
  txn.Then({Op::Put(accounts::SignerPath(args.prefix, made.id), accounts::ToJson(made.record)),
            Op::Put(args.signing_prefix + made.id, accounts::ToJson(made.key))});
  if (status.ok()) status = desk.Commit(txn);
  if (!status.ok()) return status;
  return Report{
      fmt::format("Signer {} signs from {}{}\n", made.id, UtcText(from),
                  others ? "; sessions of the previous signers expire by " + UtcText(end) : ""),
      {{"id", made.id}, {"from", from}}};
}

Reported RemoveSigner(Desk& desk) {
  const std::string& id = desk.args.subject;
  absl::Status status = desk.Fetch(accounts::SignerPath(desk.args.prefix, id)).status();
  if (absl::IsNotFound(status) && desk.Fetch(desk.args.signing_prefix + id).ok())
    status = absl::OkStatus();
  if (status.ok()) status = desk.Commit(Txn().Then(BothHalvesGo(desk, id)));
  if (!status.ok()) return status;
  return Report{fmt::format("Signer {} removed; its sessions are ended\n", id), {{"id", id}}};
}

Reported PrintJwks(Desk& desk) {
  nlohmann::json set = {{"keys", nlohmann::json::array()}};
  const absl::Status status =
      EachSigner(desk, [&](const std::string& id, const EntryView&, const Signer& signer) {
        if (signer.until.value_or(INT64_MAX) <= desk.now) return;
        set["keys"].push_back({{"kty", "OKP"},
                               {"crv", "Ed25519"},
                               {"alg", "EdDSA"},
                               {"use", "sig"},
                               {"kid", id},
                               {"x", base::ToBase64Url(signer.public_key)}});
      });
  if (!status.ok()) return status;
  return Report{JsonLine(set), set};
}

}  // namespace holdfast::ctl::accounts_desk
