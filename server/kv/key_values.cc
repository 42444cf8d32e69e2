#include "server/kv/key_values.h"

namespace holdfast::server {

KeyValues::KeyValues(const MemberContext& member, const Options& options)
    : kv_(KvService::Create(member, {.max_txn_ops = options.max_txn_ops,
                                     .max_request_bytes = options.max_request_bytes})),
      exchange_(ExchangeService::Create(
          member,
          {.max_txn_ops = options.max_txn_ops, .max_request_bytes = options.max_request_bytes},
          kv_->reads())),
      sessions_(member, {.ttl = options.session_ttl}),
      session_clock_(member, {.election_timeout = options.election_timeout}) {}

void KeyValues::Stop() {
  session_clock_.Stop();
  exchange_->Stop();
  kv_->Stop();
}

}  // namespace holdfast::server
