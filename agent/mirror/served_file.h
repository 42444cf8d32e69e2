// The file `STEM.served`, from which a restarted agent learns what its watches may have received
// (Agent W7). It has the keys of one mirror and hashes of their records, but no values. Its first
// record describes a whole state, and each further one a step (docs/internals/agent.md).
//
// The file is not synced, because a power cut ends the agent's clients too. A file that lacks a
// step would be wrong, so it is removed if a write fails. This class is not thread-safe.
#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "agent/mirror/served_changes.h"
#include "client/disk/record_log.h"

namespace holdfast::agent {

// These convert one record of the file, which a graceful reload passes on too.
std::string EncodeServedUpdate(const ServedUpdate& update);
std::optional<ServedUpdate> DecodeServedUpdate(std::string_view bytes);

class ServedFile {
 public:
  // With an empty `path`, nothing is stored.
  explicit ServedFile(std::string path = "");

  // Returns nothing if the file is missing or damaged.
  std::vector<ServedUpdate> Read() const;
  // Saves a step. Call it before any watch gets that step.
  void Append(const ServedUpdate& update);
  // Writes the file anew if it is missing, or if its steps have outgrown its first record.
  void RewriteIfDue(const ServedChanges& changes);
  void Remove();
  // Makes the next RewriteIfDue write the file, because `changes` no longer continues it.
  void MarkOutdated() { is_current_ = false; }
  // While the file is paused, it belongs to the next agent process and is left alone.
  void SetPaused(bool is_paused);

 private:
  bool is_enabled() const { return !path_.empty() && !is_paused_; }
  void OnFailure(const absl::Status& why);

  std::string path_;
  bool is_paused_ = false;
  bool is_current_ = false;  // The file has every step so far.
  size_t first_bytes_ = 0;
  size_t appended_bytes_ = 0;
  int failures_ = 0;         // In a row.
  int updates_to_skip_ = 0;  // Before the next attempt.
};

}  // namespace holdfast::agent
