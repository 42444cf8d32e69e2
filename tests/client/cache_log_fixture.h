// A disk cache that is large enough to have its changes appended, and a mirror that changes it.
#pragma once

#include <unistd.h>

#include <cstdint>
#include <filesystem>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include <gtest/gtest.h>

#include "client/core/quarantine.h"
#include "client/mirror/mirror_impl.h"
#include "tests/client/cache_fixture.h"
#include "tests/client/cached_mirror.h"
#include "tests/scratch_dir.h"

namespace holdfast::test {

class CacheLogTest : public CacheTest {
 protected:
  using LastGood = internal::LastGood;
  using Loaded = internal::Loaded;
  static constexpr size_t kValueBytes = 200;

  CacheLogTest() { Fill(200); }

  void Fill(uint64_t keys) {
    for (uint64_t i = 0; i < keys; ++i) mirror_.Put(i, std::string(kValueBytes, 'v'));
  }
  // These do what the feeding thread and the disk thread of a mirror do.
  absl::Status Log(LastGood& files, CachedMirror& mirror) const {
    return files.NoteChange(mirror.TakeUpdate(InfoAt(mirror.revision).claim));
  }
  absl::Status Save(LastGood& files, CachedMirror& mirror, bool on_trial = false) const {
    internal::CacheUpdate update = mirror.TakeUpdate(InfoAt(mirror.revision).claim);
    update.on_trial = on_trial;
    return files.WriteRecords(std::move(update), mirror.urgency);
  }
  // Changes the first key as a mirror does, and writes the cache.
  absl::Status Commit(LastGood& files, const std::string& value, bool on_trial = false) {
    mirror_.Put(0, value);
    const absl::Status status = mirror_.may_revoke ? Log(files, mirror_) : absl::OkStatus();
    return status.ok() ? Save(files, mirror_, on_trial) : status;
  }
  absl::Status Confirm(LastGood& files) {
    machine_.Advance(absl::Seconds(1));
    return files.NoteClaim(InfoAt(mirror_.revision));
  }
  // Expects that the process asks for a write, after which the cache has `value`.
  void ExpectRepair(LastGood& files, const std::string& value) {
    EXPECT_TRUE(absl::IsDataLoss(Confirm(files)));
    ASSERT_EQ(Save(files, mirror_), absl::OkStatus());
    EXPECT_EQ(FirstValue(Cached()), value);
    EXPECT_EQ(Confirm(files), absl::OkStatus());
  }
  // Returns a process that has written a cache file, and appended one step for each value.
  std::unique_ptr<LastGood> Begin(const std::vector<std::string>& values = {}) {
    std::unique_ptr<LastGood> files = Open();
    CHECK(Save(*files, mirror_).ok());
    for (const std::string& value : values) CHECK(Commit(*files, value).ok());
    return files;
  }

  // Chooses what to start from as a mirror with probation does.
  absl::StatusOr<Loaded> Start(LastGood& files) const {
    const Policy policy = Policy::FailStatic();
    internal::Quarantine quarantine(&policy);
    quarantine.AddCrashes(files.Crashes(), machine_.wall.now, {});
    return internal::LoadBestCacheFile(
        files, [&](const Loaded& file) { return quarantine.CrashesOn(file, {}); },
        [](const Loaded&) { return absl::OkStatus(); });
  }
  Loaded Cached() const { return Start(*Open()).value(); }
  static protocol::RecordDigest DigestOf(const Loaded& loaded) {
    protocol::RecordDigest digest;
    loaded.entries.ForEach(
        [&](const EntryView& record) { digest.Add(internal::DigestOfEntry(record)); });
    return digest;
  }
  static std::string FirstValue(const Loaded& loaded) {
    const std::optional<EntryView> record = loaded.entries.Find("/config/000000");
    return record.has_value() ? std::string(record->value.substr(0, 8)) : "none";
  }
  std::string PathWith(std::string_view part) const {
    return dir_.path() + "/" + FilesWith(dir_.path(), part).back();
  }

  // Runs `write` in a process that ends before its first step, then in one that ends before its
  // second, and so on, each on the directory as it is now. Returns the names of the steps.
  std::vector<std::string> EndAtEachStep(const std::function<absl::Status(LastGood&)>& write,
                                         const std::function<void(bool is_complete)>& check) {
    const ScratchDir saved(MemoryDirectory());
    std::filesystem::copy(dir_.path(), saved.path() + "/cache");
    std::vector<std::string> steps;
    for (int code = 1; code == 1;) {
      std::filesystem::remove_all(dir_.path());
      std::filesystem::copy(saved.path() + "/cache", dir_.path());
      code = InChild([&] {
        LastGood::Options dying = options();
        size_t count = 0;
        dying.before_step = [&](std::string_view step) {
          if (count++ < steps.size()) return 0;
          WriteFile(saved.path() + "/step", step);
          _exit(1);
        };
        const std::unique_ptr<LastGood> files = Open(dying);
        _exit(Start(*files).ok() && write(*files).ok() ? 0 : 2);
        return 2;
      });
      EXPECT_NE(code, 2);
      steps.push_back(code == 1 ? ReadFile(saved.path() + "/step") : "end");
      SCOPED_TRACE(steps.back());
      check(code == 0);
    }
    return steps;
  }

  CachedMirror mirror_;
};

}  // namespace holdfast::test
