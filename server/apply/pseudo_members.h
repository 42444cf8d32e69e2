// Four kinds of replicated record that are stored as the attributes of a member that does not
// exist, because every release applies those alike (decision 029). Only pseudo_members.cc knows
// their encoding, which logs and stores contain and which therefore cannot change.
//
// Each Read returns nullopt if `machine` has not applied such a record. All are thread-safe.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "holdfast/command.pb.h"
#include "protocol/store_id.h"

namespace holdfast::server {

class KvStateMachine;

// What a restore or a forced recovery knows about the store that it creates.
struct StoreRecord {
  uint64_t incarnation = 0;
  uint64_t since_ms = 0;       // As in protocol::StoreId.
  bool begins_unused = false;  // It is not in use until it has a StoreUsedRecord.
  // The peer URLs at which members of the replaced stores may come back.
  std::vector<std::string> abandoned_urls = {};

  // The result is a store's record only if its `incarnation` is that store's.
  static StoreRecord Decode(const command::v1::MemberAttributes& attributes);
  static std::optional<StoreRecord> Read(const KvStateMachine& machine, uint64_t incarnation);
  command::v1::Command ToCommand() const;
};

// The store has been asked for its first write.
struct StoreUsedRecord {
  uint64_t incarnation = 0;

  static std::optional<StoreUsedRecord> Read(const KvStateMachine& machine, uint64_t incarnation);
  command::v1::Command ToCommand() const;
};

// The store has met `source` running with a quorum.
struct StoreContestedRecord {
  uint64_t incarnation = 0;
  protocol::StoreId source = {};

  static std::optional<StoreContestedRecord> Read(const KvStateMachine& machine,
                                                  uint64_t incarnation);
  command::v1::Command ToCommand() const;
};

// A restore has announced one first revision, and the first leader has raised it to another.
struct FirstRevisionRecord {
  int64_t announced = 0;
  int64_t raised = 0;

  static std::optional<FirstRevisionRecord> Read(const KvStateMachine& machine);
  command::v1::Command ToCommand() const;
};

}  // namespace holdfast::server
