// Put, DeleteRange and Txn: carried out by a member, and answered once the copies that they change
// show them (Agent R4). Threads: all.
#pragma once

#include <memory>

#include "agent/serve/call.h"
#include "agent/serve/parts.h"

namespace holdfast::agent {

void ServePut(const Parts& parts, const std::shared_ptr<Call>& call, const grpc::ByteBuffer& bytes);
void ServeDeleteRange(const Parts& parts, const std::shared_ptr<Call>& call,
                      const grpc::ByteBuffer& bytes);
// One without writes goes to ServeReadingTxn.
void ServeTxn(const Parts& parts, const std::shared_ptr<Call>& call, const grpc::ByteBuffer& bytes);

}  // namespace holdfast::agent
