// Freshness F4: a claim that survives the restart of a process, within one boot of the kernel.
//
// The record is rewritten about once a second, without fsync: losing it only makes the age unknown.
// It names the kernel's boot and time namespace. In any other it proves nothing, and gives only an
// estimate by the wall clock (Freshness F5).
// Threads: one at a time, unless a method says otherwise.
#pragma once

#include <optional>
#include <string>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "base/wall_reading.h"
#include "replication/freshness.h"

namespace holdfast::raft {

// Where a member keeps its record. Implemented by FreshnessFile, and by the simulator.
class FreshnessRecord {
 public:
  virtual ~FreshnessRecord() = default;
  // Maintenance thread. REQUIRES: the log is durable up to claim.index.
  virtual absl::Status Write(const Claim& claim) = 0;
  // At start. nullopt: no record, a damaged one, or one of another boot.
  virtual std::optional<Claim> Read() = 0;
};

// The origins of this process's clocks: the kernel's boot and the time namespace. Empty if they
// cannot be told: then no record is worth anything.
std::string ClockOrigin(const std::string& proc = "/proc");

// Overwrites the file at `path`. REQUIRES: the log is durable up to claim.index.
absl::Status WriteFreshnessRecord(const std::string& path, const Claim& claim,
                                  const std::string& origin = ClockOrigin(),
                                  const base::WallReading& wall = base::ReadWallClock());

// nullopt: no record, a damaged one, or one of other clocks.
std::optional<Claim> ReadFreshnessRecord(const std::string& path,
                                         const std::string& origin = ClockOrigin());

class FreshnessFile : public FreshnessRecord {
 public:
  explicit FreshnessFile(std::string path);
  absl::Status Write(const Claim& claim) override {
    return WriteFreshnessRecord(path_, claim, origin_);
  }
  std::optional<Claim> Read() override { return ReadFreshnessRecord(path_, origin_); }

  // Any thread. Estimates the age of a state that has the entries up to `held`, from the record
  // that the file had when this object was made. nullopt: the age is unknown. The result is no
  // proof.
  std::optional<absl::Duration> EstimateAge(
      Index held, const base::WallReading& now = base::ReadWallClock()) const;

 private:
  const std::string path_;
  const std::string origin_ = ClockOrigin();
  // Of that record: the claim's index, and its age at the time `written_`.
  Index index_;
  absl::Duration age_ = absl::InfiniteDuration();
  base::WallReading written_;
};

}  // namespace holdfast::raft
