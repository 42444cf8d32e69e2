#include "server/apply/marker_writes.h"

#include "server/apply/marker_keys.h"

namespace holdfast::server {

void AddPut(std::string_view key, std::string_view value, etcdserverpb::TxnRequest* txn) {
  etcdserverpb::PutRequest* const put = txn->add_success()->mutable_request_put();
  put->set_key(key.data(), key.size());
  put->set_value(value.data(), value.size());
}

void AddDelete(std::string_view key, etcdserverpb::TxnRequest* txn) {
  txn->add_success()->mutable_request_delete_range()->set_key(key.data(), key.size());
}

void RequireUnchanged(std::string_view key, int64_t mod_revision, etcdserverpb::TxnRequest* txn) {
  etcdserverpb::Compare* const compare = txn->add_compare();
  compare->set_key(key.data(), key.size());
  compare->set_target(etcdserverpb::Compare::MOD);
  compare->set_mod_revision(mod_revision);
}

absl::Status RequireAsInView(const storage::MvccStore::View& view, std::string_view key,
                             etcdserverpb::TxnRequest* txn) {
  const auto found = view.Get(key);
  if (found.ok()) RequireUnchanged(key, found->has_value() ? (*found)->mod_revision : 0, txn);
  return found.status();
}

absl::Status AddApproval(const storage::MvccStore::View& view, const std::string& key,
                         const v1::Acceptance& approval, etcdserverpb::TxnRequest* txn) {
  const auto markers = ReadApprovals(view);
  if (!markers.ok()) return markers.status();
  AddPut(key, EncodeMarker(approval), txn);
  size_t kept = 1;
  for (const ApprovalMarker& marker : *markers) {
    if (marker.key != key && ++kept > kApprovalMarkersMax) AddDelete(marker.key, txn);
  }
  return absl::OkStatus();
}

}  // namespace holdfast::server
