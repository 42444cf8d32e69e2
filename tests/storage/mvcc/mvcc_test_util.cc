#include "tests/storage/mvcc/mvcc_test_util.h"

#include <unistd.h>

#include <atomic>
#include <cstdlib>
#include <filesystem>
#include <iostream>
#include <tuple>

#include <fmt/format.h>
#include <gtest/gtest.h>

#include "base/check.h"
#include "base/rng.h"
#include "base/strings.h"

namespace holdfast::storage {
namespace {

auto Fields(const KeyValue& kv) {
  return std::tie(kv.key, kv.value, kv.create_revision, kv.mod_revision, kv.version, kv.lease,
                  kv.expires, kv.metadata);
}

auto Fields(const AppliedState& state) {
  return std::tie(state.index, state.term, state.revision, state.compact_revision);
}

}  // namespace

bool operator==(const KeyValue& a, const KeyValue& b) { return Fields(a) == Fields(b); }

std::ostream& operator<<(std::ostream& out, const KeyValue& kv) {
  return out << fmt::format("{}={} create {} mod {} version {} lease {}", base::Printable(kv.key),
                            base::Printable(kv.value), kv.create_revision, kv.mod_revision,
                            kv.version, kv.lease);
}

bool operator==(const AppliedState& a, const AppliedState& b) { return Fields(a) == Fields(b); }

std::ostream& operator<<(std::ostream& out, const AppliedState& state) {
  return out << fmt::format("index {} term {} revision {} compacted {}", state.index.value,
                            state.term.value, state.revision, state.compact_revision);
}

MvccStore::Options StoreOptions(const std::string& dir, size_t write_buffer_bytes) {
  MvccStore::Options options;
  options.dir = dir;
  options.block_cache_bytes = size_t{8} << 20;
  options.write_buffer_bytes = write_buffer_bytes;
  options.layer_bytes = write_buffer_bytes / 4;
  return options;
}

std::unique_ptr<MvccStore> MustOpen(const std::string& dir, size_t write_buffer_bytes) {
  return MustOpen(StoreOptions(dir, write_buffer_bytes));
}

MvccStore::Options SegmentedOptions(const std::string& dir, FileSystem* fs) {
  MvccStore::Options options = StoreOptions(dir, kTinyWriteBuffer);
  options.segments = {
      .segment_bytes_min = 2000, .segment_bytes_max = 6000, .block_bytes = 500, .fs = fs};
  return options;
}

std::unique_ptr<MvccStore> MustOpen(const MvccStore::Options& options) {
  auto store = MvccStore::Open(options);
  CHECK_OK(store.status());
  return *std::move(store);
}

void MustPut(MvccStore::Writer& writer, std::string_view key, std::string_view value,
             int64_t lease) {
  writer.BeginRevision();
  CHECK_OK(writer.Put(key, value, lease, nullptr));
  CHECK(writer.EndRevision());
}

int64_t MustDelete(MvccStore::Writer& writer, std::string_view key, std::string_view range_end) {
  writer.BeginRevision();
  const auto deleted = writer.DeleteRange(key, range_end, nullptr);
  CHECK_OK(deleted.status());
  writer.EndRevision();
  return *deleted;
}

void MustFlushAndFree(MvccStore& store) {
  CHECK_OK(store.Flush().status());
  while (store.FreeSpace(MvccStore::Pace::kGently)) {
  }
}

void MustCommit(MvccStore::Writer& writer, uint64_t index, uint64_t term) {
  CHECK_OK(writer.Commit(Index(index), Term(term)));
}

std::vector<std::string> Brief(const RangeResult& result) {
  std::vector<std::string> out;
  for (const KeyValue& kv : result.kvs) {
    out.push_back(fmt::format("{}={}@{}", kv.key, kv.value, kv.mod_revision));
  }
  return out;
}

RangeResult MustRange(const MvccStore::View& view, const RangeOptions& options) {
  RangeResult result;
  CHECK_OK(view.Range(options, &result));
  if (options.take != nullptr) return result;
  // The same read through `emit` must give the same answer.
  std::vector<KeyValue> emitted;
  RangeOptions emitting = options;
  emitting.emit = [&emitted](const KeyValueView& kv) {
    emitted.push_back({std::string(kv.key), std::string(kv.value), kv.create_revision,
                       kv.mod_revision, kv.version, kv.lease, kv.expires,
                       std::string(kv.metadata)});
  };
  RangeResult rest;
  CHECK_OK(view.Range(emitting, &rest));
  CHECK(emitted == result.kvs && rest.kvs.empty());
  CHECK(rest.more == result.more && rest.count == result.count && rest.bytes == result.bytes);
  return result;
}

RangeResult MustRange(const MvccStore::Writer& writer, const RangeOptions& options) {
  RangeResult result;
  CHECK_OK(writer.Range(options, &result));
  return result;
}

}  // namespace holdfast::storage
