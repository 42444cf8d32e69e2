// Steps in which one writer, one reader or one disk reaches a limit. That must not stop the others
// or erase recent history, and a member must stay within its disk and its memory (G14, G19).
#include <filesystem>
#include <fstream>
#include <memory>
#include <utility>

#include "tests/simulation/lone_member.h"
#include "tests/simulation/steps.h"

namespace holdfast::simulation {
namespace {

constexpr uint64_t kMebibyte = uint64_t{1} << 20;
constexpr uint64_t kLoadValueBytes = uint64_t{256} << 10;
constexpr uint64_t kSmallDiskBytes = 200 * kMebibyte;
constexpr uint64_t kMemoryLimitBytes = 96 * kMebibyte;

// Writes `bytes` to new keys of a prefix, or again and again to one key. Stops at the first error.
absl::Status Load(const World& world, const Member& member, const std::string& range,
                  uint64_t bytes, Dice& dice) {
  LogStory("writes {} KiB to {}", bytes >> 10, range);
  EtcdClient client(member.Address(), world.RootUser());
  etcdserverpb::PutRequest put;
  for (uint64_t number = 0; number < bytes / kLoadValueBytes; ++number) {
    put.set_key(range.ends_with('/') ? range + std::to_string(number) : range);
    put.set_value("load." + dice.Bytes(kLoadValueBytes));
    if (absl::Status status = client.Put(put).status; !status.ok()) return status;
    Sleep(absl::Milliseconds(50));
  }
  return absl::OkStatus();
}

void DropHistory(World& world) {
  const Periods::Scope compaction(world.compactions);
  world.Run({"put", "/heartbeat", world.NewValue("beat")});
  world.Run({"compact", "--all"});
}

// Stores data that takes this share of the quota and has no history. Returns its size.
uint64_t LoadOldData(World& world, const std::string& prefix, uint64_t percent, Dice& dice) {
  world.quota_may_be_full = true;
  const uint64_t bytes = kSmallQuotaBytes * percent / 100;
  Load(world, *world.cluster.Members().front(), prefix, bytes, dice).IgnoreError();
  DropHistory(world);
  world.Run({"defrag"});
  return bytes;
}

// Writes a small key once a second for a while, and returns the last result.
CommandResult WriteHeartbeats(World& world) {
  CommandResult result;
  for (int i = 0; i < 8; ++i) {
    Sleep(absl::Seconds(1));
    result = world.RunQuietly({"put", "/heartbeat", world.NewValue("beat")});
  }
  return result;
}

// Checks that `revision`, which was the newest at `since`, can still be read.
void CheckHistoryIsKept(World& world, int64_t revision, Moment since, std::string_view cause) {
  auto request = RequestFor<etcdserverpb::RangeRequest>("/started");
  request.set_revision(revision);
  const absl::Status status =
      EtcdClient(world.cluster.Members().front()->Address(), world.RootUser())
          .Range(request)
          .status;
  Judge<"G19/recent-history-is-erased">()
      .Unless(world.compactions.Overlap(since, Now()) || world.settings.compacts_by_time,
              "the operator has asked for a compaction")
      .When(true, cause)
      .Expect(!absl::IsOutOfRange(status), "revision {} of {} is compacted", revision,
              SecondsText(since));
}

}  // namespace

void FloodLimitedPrefix(World& world, Dice dice) {
  const OperatorLock lock(world.filling);
  const Moment began = Now();
  world.Require("a limit", [&] {
    return world
        .Run({"rule", "limit", "/batch/", fmt::format("--max-bytes={}", kSmallQuotaBytes / 4)})
        .ok();
  });
  EtcdClient job(dice.Pick(world.cluster.Members())->Address(), world.RootUser());
  etcdserverpb::PutRequest put;
  put.set_value("load." + dice.Bytes(kLoadValueBytes));
  for (uint64_t sent = 0; sent < 2 * kSmallQuotaBytes; sent += kLoadValueBytes) {
    put.set_key(fmt::format("/batch/{}", sent));
    job.Put(put);  // The job ignores errors.
    Sleep(absl::Milliseconds(50));
    const CommandResult other = world.RunQuietly({"put", "/heartbeat", world.NewValue("beat")});
    Judge<"G19/one-writer-stops-all">()
        .Unless(!world.IsHealthy(began, Now()), kDuringFault)
        .Expect(other.ok(), "{}", other.errors);
  }
}

// This prefix has no limit, so its writer may use the whole quota.
void FloodStore(World& world, Dice dice) {
  const OperatorLock lock(world.filling);
  world.quota_may_be_full = true;
  const Moment began = Now();
  const int64_t revision = world.cluster.store().timeline.last();
  Load(world, *dice.Pick(world.cluster.Members()), "/jobs/", 2 * kSmallQuotaBytes, dice)
      .IgnoreError();
  WriteHeartbeats(world);
  CheckHistoryIsKept(world, revision, began, "by-one-writer");
  DisableAccount(world, dice.Fork());
  const Moment deleting_at = Now();
  const CommandResult deletion = world.Run({"del", "--prefix", "/jobs/"});
  Judge<"G19/full-store-refuses-deletion">()
      .Unless(!world.IsHealthy(deleting_at, Now()), kDuringFault)
      .Expect(deletion.ok(), "{}", deletion.errors);
}

// The job has many connections, and more data in flight than the links carry in ten seconds.
void ImportOverSlowLinks(World& world, Dice dice) {
  constexpr int64_t kLinkBytesPerSecond = 500'000;
  constexpr int kConnections = 40;
  constexpr absl::Duration kDelayMax = absl::Seconds(2);
  const OperatorLock lock(world.filling);
  world.quota_may_be_full = true;  // Each write claims its space when it arrives.
  const Moment began = Now();
  const std::vector<Member*> members = world.cluster.Members();
  const std::string address = dice.Pick(members)->Address();
  LogStory("imports through {} over slow links", address);
  for (const Member* member : members) member->host->bytes_per_second = kLinkBytesPerSecond;
  const auto is_running = std::make_shared<bool>(true);
  for (int i = 0; i < kConnections; ++i) {
    Spawn([&world, address, is_running, value = "load." + dice.Bytes(kLoadValueBytes / 2)] {
      EtcdClient job(address, world.RootUser());
      auto put = etcdserverpb::PutRequest();
      put.set_key("/import");
      put.set_value(value);
      while (*is_running) {
        // The job's own links are as slow, because a single member has no link that limits it.
        const Moment sent_at = Now() + absl::Seconds(value.size()) / kLinkBytesPerSecond;
        if (!job.Put(put).ok()) Sleep(absl::Seconds(1));
        if (Now() < sent_at) Sleep(sent_at - Now());
      }
    });
    Sleep(absl::Milliseconds(50));
  }
  EtcdClient other(dice.Pick(members)->Address(), world.RootUser());
  const auto judge = [&](std::string_view what, const std::function<absl::Status()>& call) {
    const Moment called_at = Now();
    const absl::Status status = call();
    Judge<"G19/one-writer-delays-all">()
        .Unless(!world.IsHealthy(began, Now()), kDuringFault)
        .Expect(status.ok() && Now() - called_at <= kDelayMax, "{} took {}: {}", what,
                SecondsText(Now() - called_at), status.ToString());
  };
  const auto read = RequestFor<etcdserverpb::RangeRequest>("/heartbeat");
  other.Range(read);  // It logs in.
  for (int round = 0; round < 3; ++round) {
    etcdserverpb::PutRequest put;
    put.set_key(read.key());
    put.set_value(world.NewValue("beat"));
    judge("a put", [&] { return other.Put(put).status; });
    judge("a linearizable read", [&] { return other.Range(read).status; });
    Sleep(absl::Seconds(1));
  }
  DisableAccount(world, dice.Fork());
  *is_running = false;
  for (const Member* member : members) member->host->bytes_per_second = 0;
}

void DeleteByMistake(World& world, Dice dice) {
  const OperatorLock lock(world.filling);
  LoadOldData(world, "/catalog/", dice.Pick({50, 60}), dice);
  Sleep(kWatchLag);
  const Moment began = Now();
  const int64_t revision = world.cluster.store().timeline.last();
  world.Run({"del", "--prefix", "/catalog/"});
  WriteHeartbeats(world);
  CheckHistoryIsKept(world, revision, began, "by-large-delete");
}

void ReplaceDataSet(World& world, Dice dice) {
  const OperatorLock lock(world.filling);
  const Moment began = Now();
  const uint64_t bytes = LoadOldData(world, "/monday/", 60, dice);
  world.Run({"del", "--prefix", "/monday/"});
  DropHistory(world);
  WriteHeartbeats(world);
  const absl::Status status =
      Load(world, *world.cluster.Members().front(), "/tuesday/", bytes, dice);
  Judge<"G14/deleted-data-takes-quota">()
      .Unless(!world.IsHealthy(began, Now()), kDuringFault)
      .Expect(status.ok(), "{}", status.ToString());
}

void SqueezeOneDisk(World& world, Dice dice) {
  const OperatorLock lock(world.filling);
  const std::vector<Member*> members = world.cluster.Members();
  if (members.size() < 3) return;
  const Moment began = Now();
  const int64_t revision = world.cluster.store().timeline.last();
  Load(world, *members.front(), "/report", kSmallQuotaBytes / 5, dice).IgnoreError();
  CheckHistoryIsKept(world, revision, began, "with-space-left");
  Host* const host = members.back()->host;
  LogStory("lets another program take most of the disk of {} for a few seconds", host->name);
  const Periods::Scope period(world.full_disks);
  members.back()->may_fail = true;
  const uint64_t before = std::exchange(host->free_bytes, kMebibyte);
  Sleep(dice.Seconds(3, 6));
  host->free_bytes = before;
  const CommandResult write = WriteHeartbeats(world);
  Judge<"G19/one-disk-stops-all">()
      .Unless(!world.IsHealthy(began, Now()), kDuringFault)
      .Expect(write.ok(), "{}", write.errors);
  CheckHistoryIsKept(world, revision, began, "by-one-disk");
  world.Require("a write", [&] { return world.RunQuietly({"put", "/heartbeat", "again"}).ok(); });
}

// The remaining steps use a cluster of their own, so that their data is stored only once.
void OverwriteLimitedPrefix(World& world, Dice dice) {
  LoneMember small(world);
  small.member().host->disk_bytes = kSmallDiskBytes / 2;
  small.Start({"--log-bytes=1M", "--store-memory-bytes=16M"});
  const CommandResult limit = small.Run({"rule", "limit", "/report", "--max-byte-rate=100%"});
  EtcdClient client(small.member().Address(), world.RootUser());
  auto read = RequestFor<etcdserverpb::RangeRequest>("/report");
  read.set_revision(client.Range(read)->header().revision());
  // The job ignores errors, and sends more than the disk holds.
  for (uint64_t sent = 0; limit.ok() && sent < kSmallDiskBytes / 2; sent += kLoadValueBytes) {
    etcdserverpb::PutRequest put;
    put.set_key(read.key());
    put.set_value("load." + dice.Bytes(kLoadValueBytes));
    client.Put(put);
    Sleep(absl::Milliseconds(50));
  }
  const absl::Status status = client.Range(read).status;
  Judge<"G19/limited-writer-erases-history">().Expect(limit.ok() && status.ok(), "{}{}",
                                                      limit.errors, status.ToString());
}

void RewriteOnSmallDisk(World& world, Dice dice) {
  LoneMember small(world);
  small.member().host->disk_bytes = kSmallDiskBytes;
  small.Start({"--log-bytes=1M", "--store-memory-bytes=16M"});
  absl::Status status;
  for (int part = 0; part < 10 && status.ok(); ++part) {
    status = Load(world, small.member(), "/report", kSmallDiskBytes / 10, dice);
    small.Run({"compact", "--all"});
  }
  Judge<"G19/member-outgrows-its-disk">().Expect(status.ok(), "with one key: {}",
                                                 status.ToString());
}

void RestAfterBurst(World& world, Dice dice) {
  constexpr uint64_t kSegmentBytes = 4 * kMebibyte;  // With the flag below.
  LoneMember alone(world);
  const auto check_after_a_minute = [&](std::string_view cause) {
    Sleep(absl::Minutes(1));
    uint64_t bytes = 0;
    for (const auto& file : std::filesystem::directory_iterator(alone.DataDir() + "/log"))
      bytes += file.file_size();
    Judge<"G14/log-is-not-freed">()
        .When(true, cause)
        .Expect(bytes <= 3 * kSegmentBytes, "it takes {} MiB", bytes / kMebibyte);
  };
  alone.Start({"--log-bytes=64M"});
  Load(world, alone.member(), "/first/", 8 * kSegmentBytes, dice).IgnoreError();
  check_after_a_minute("after-writes");
  Load(world, alone.member(), "/second/", 8 * kSegmentBytes, dice).IgnoreError();
  const Values written = alone.Read("/second/1");
  alone.Stop();
  alone.Start({"--log-bytes=64M"});
  check_after_a_minute("after-a-restart");
  alone.Stop();
  alone.Start({"--log-bytes=64M"});
  Judge<"G14/rest-loses-data">().Expect(!written.empty() && alone.Read("/second/1") == written,
                                        "the keys have changed");
}

void StrainMemory(World& world, Dice dice) {
  LoneMember small(world);
  std::ofstream(small.member().name() + "/memory.limit_in_bytes") << kMemoryLimitBytes;
  small.Start();
  const auto measure = [&](std::string_view what, const std::function<void()>& work) {
    const uint64_t peak = PeakAllocation(small.member().process, work);
    Judge<"G19/member-outgrows-its-memory">()
        .When(true, what)
        .Expect(peak <= kMemoryLimitBytes, "it allocated {} MiB under a limit of {} MiB",
                peak / kMebibyte, kMemoryLimitBytes / kMebibyte);
  };
  measure("in-writes", [&] {
    Load(world, small.member(), "/catalog/", kMemoryLimitBytes * 3 / 4, dice).IgnoreError();
  });
  EtcdClient client(small.member().Address(), world.RootUser());
  measure("in-list", [&] { client.Range(RequestFor<etcdserverpb::RangeRequest>("/catalog/")); });
  measure("in-delete", [&] { small.Run({"del", "--prefix", "/catalog/"}); });
}

}  // namespace holdfast::simulation
