#include "server/request/attribute_gate.h"

#include "protocol/key_attributes.h"

namespace holdfast::server {

bool HasAttributedPut(const etcdserverpb::TxnRequest& txn) {
  for (const auto* branch : {&txn.success(), &txn.failure()}) {
    for (const etcdserverpb::RequestOp& op : *branch) {
      if (op.has_request_put() && protocol::HasAttributes(op.request_put())) return true;
      if (op.has_request_txn() && HasAttributedPut(op.request_txn())) return true;
    }
  }
  return false;
}

}  // namespace holdfast::server
