#include "server/rights/accesses.h"

#include "protocol/key_attributes.h"

#include <vector>

namespace holdfast::server {
namespace {

template <class Ranged>
storage::KeySpan SpanOf(const Ranged& request) {
  return storage::KeySpan::Of(request.key(), request.range_end());
}

bool VisitOperation(const etcdserverpb::RequestOp& op, AccessVisitor visit) {
  using Op = etcdserverpb::RequestOp;
  switch (op.request_case()) {
    case Op::kRequestRange:
      return VisitAccesses(op.request_range(), visit);
    case Op::kRequestPut:
      return VisitAccesses(op.request_put(), visit);
    case Op::kRequestDeleteRange:
      return VisitAccesses(op.request_delete_range(), visit);
    case Op::kRequestTxn:
      return VisitAccesses(op.request_txn(), visit);
    case Op::REQUEST_NOT_SET:
      break;
  }
  return true;
}

bool VisitWrite(const KeyAccess& write, bool prev_kv, AccessVisitor visit) {
  return visit(write) && (!prev_kv || visit({AccessMode::kRead, write.keys}));
}

}  // namespace

bool VisitAccesses(const etcdserverpb::RangeRequest& request, AccessVisitor visit) {
  return visit({AccessMode::kRead, SpanOf(request)});
}

bool VisitAccesses(const etcdserverpb::PutRequest& request, AccessVisitor visit) {
  const auto key = storage::KeySpan::Of(request.key(), "");
  const int64_t lease = protocol::RequiresAttributes(request) ? 0 : request.lease();
  return VisitWrite({AccessMode::kWrite, key, lease}, request.prev_kv(), visit);
}

bool VisitAccesses(const etcdserverpb::DeleteRangeRequest& request, AccessVisitor visit) {
  return VisitWrite({AccessMode::kWrite, SpanOf(request)}, request.prev_kv(), visit);
}

bool VisitAccesses(const etcdserverpb::TxnRequest& request, AccessVisitor visit) {
  for (const etcdserverpb::Compare& compare : request.compare()) {
    if (!visit({AccessMode::kRead, SpanOf(compare)})) return false;
  }
  for (const auto* branch : {&request.success(), &request.failure()}) {
    for (const etcdserverpb::RequestOp& op : *branch) {
      if (!VisitOperation(op, visit)) return false;
    }
  }
  return true;
}

bool VisitAccesses(const etcdserverpb::WatchCreateRequest& request, AccessVisitor visit) {
  return visit({AccessMode::kRead, SpanOf(request)});
}

bool VisitReturnedRecords(const google::protobuf::Message& response, AccessVisitor visit) {
  if (const auto* record = dynamic_cast<const mvccpb::KeyValue*>(&response)) {
    return visit({AccessMode::kRead, storage::KeySpan::Of(record->key(), "")});
  }
  const google::protobuf::Reflection& parts = *response.GetReflection();
  std::vector<const google::protobuf::FieldDescriptor*> fields;
  parts.ListFields(response, &fields);
  for (const auto* field : fields) {
    if (field->message_type() == nullptr) continue;
    const bool many = field->is_repeated();
    for (int i = 0; i < (many ? parts.FieldSize(response, field) : 1); ++i) {
      const google::protobuf::Message& part =
          many ? parts.GetRepeatedMessage(response, field, i) : parts.GetMessage(response, field);
      if (!VisitReturnedRecords(part, visit)) return false;
    }
  }
  return true;
}

}  // namespace holdfast::server
