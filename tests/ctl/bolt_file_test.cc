// Tests the reader of bbolt files, etcd's database format, with files that the test builds itself.
// migrate_users_test.py reads the files of a real etcd.
#include "ctl/migrate/bolt_file.h"

#include <sys/mman.h>
#include <unistd.h>

#include <cstdlib>
#include <string>
#include <utility>
#include <vector>

#include <gmock/gmock.h>

#include "base/rng.h"
#include "ctl/backup/backup_file.h"
#include "tests/seed.h"

namespace holdfast::ctl {
namespace {

using ::testing::HasSubstr;

std::string Bytes(uint64_t number, int size) {
  std::string bytes;
  for (; size > 0; --size, number >>= 8) bytes += static_cast<char>(number);
  return bytes;
}

std::string Leaf(uint64_t id, const std::vector<std::pair<std::string, std::string>>& entries,
                 bool buckets = false, uint64_t overflow = 0) {
  std::string page = Bytes(id, 8) + Bytes(2, 2) + Bytes(entries.size(), 2) + Bytes(overflow, 4);
  std::string data;
  size_t left = entries.size();
  for (const auto& [key, value] : entries) {
    page += Bytes(buckets, 4) + Bytes(16 * left-- + data.size(), 4) + Bytes(key.size(), 4) +
            Bytes(value.size(), 4);
    data += key + value;
  }
  return page + data;
}

std::string Branch(uint64_t id, const std::vector<uint64_t>& children) {
  std::string page = Bytes(id, 8) + Bytes(1, 2) + Bytes(children.size(), 6);
  for (const uint64_t child : children) page += Bytes(0, 8) + Bytes(child, 8);
  return page;
}

// A bbolt file with two roots. Under root 2, bucket "b" is inline. Under root 3, it is a tree that
// includes a page of double length.
struct Sample {
  explicit Sample(size_t size = 512) : page_bytes(size), bytes(8 * size, '\0') {
    SetMeta(0, 2, 10);
    SetMeta(1, 3, 11);
    Set(2, Leaf(2, {{"b", Bytes(0, 16) + Leaf(0, {{"old", "1"}})}}, true));
    Set(3, Leaf(3, {{"a", Bytes(0, 16) + Leaf(0, {})}, {"b", Bytes(4, 16)}}, true));
    Set(4, Branch(4, {5, 6}));
    Set(5, Leaf(5, {{"k", "1"}, {"l", ""}}));
    Set(6, Leaf(6, {{"m", std::string(size, 'x')}}, false, 1));
  }
  void Set(uint64_t id, const std::string& page) {
    bytes.replace(id * page_bytes, page.size(), page);
  }
  void SetMeta(uint64_t id, uint64_t root, uint64_t transaction) {
    const std::string meta = Bytes(0xED0CDAED, 4) + Bytes(2, 4) + Bytes(page_bytes, 8) +
                             Bytes(root, 24) + Bytes(8, 8) + Bytes(transaction, 8);
    uint64_t sum = 14695981039346656037U;
    for (const unsigned char c : meta) sum = (sum ^ c) * 1099511628211;
    Set(id, Bytes(id, 8) + Bytes(4, 8) + meta + Bytes(sum, 8));
  }
  std::string WithHash() const {
    Sha256 hash;
    hash.Add(bytes);
    return bytes + hash.Finish();
  }
  std::string Newer() const { return "k=1 l= m=" + std::string(page_bytes, 'x') + " "; }

  size_t page_bytes;
  std::string bytes;
};

// Returns the entries of `bucket` as text, or the error.
std::string BucketIn(const std::string& bytes, const char* bucket = "b") {
  const int fd = memfd_create("bolt", MFD_CLOEXEC);
  EXPECT_TRUE(WriteAll(fd, "bolt", bytes).ok());
  std::string seen;
  const auto append_entry = [&seen](const std::string& key, const std::string& value) {
    seen += key + "=" + value + " ";
    return absl::OkStatus();
  };
  const auto file = BoltFile::Open(fd);
  const absl::Status status = file.ok() ? file->ForEach(bucket, append_entry) : file.status();
  close(fd);
  return status.ok() ? seen : status.ToString();
}

TEST(BoltFile, TheNewerIntactMetaPageIsUsedAtAnyPageSize) {
  for (const size_t size : {512, 4096, 16384, 65536}) {
    Sample sample(size);
    EXPECT_EQ(BucketIn(sample.bytes), sample.Newer());
    EXPECT_EQ(BucketIn(sample.WithHash()), sample.Newer());
    EXPECT_EQ(BucketIn(sample.bytes, "a"), "");
    EXPECT_THAT(BucketIn(sample.bytes, "c"), HasSubstr("no bucket c"));
    sample.SetMeta(0, 2, 12);
    EXPECT_EQ(BucketIn(sample.bytes), "old=1 ");
    sample.bytes[40] ^= 1;
    EXPECT_EQ(BucketIn(sample.bytes), sample.Newer());
    sample.bytes[size + 40] ^= 1;
    EXPECT_THAT(BucketIn(sample.bytes), HasSubstr("no meta page is intact"));
    sample.SetMeta(0, 2, 10);
    EXPECT_EQ(BucketIn(sample.bytes), "old=1 ");
  }
}

TEST(BoltFile, EveryTruncationIsReported) {
  const std::string whole = Sample().WithHash();
  for (size_t size = 0; size < whole.size(); ++size) {
    // The file is valid if only its hash is missing, because a member stores it that way.
    if (size == whole.size() - 32) continue;
    ASSERT_THAT(BucketIn(whole.substr(0, size)),
                HasSubstr(size < 20 ? "not an etcd snapshot" : "truncated"))
        << size;
  }
}

TEST(BoltFile, PagesThatFormNoTreeAreReported) {
  for (const auto& [page, words] : {std::pair(Branch(4, {4}), "cycle"),
                                    {Branch(4, {5, 5}), "out of order"},
                                    {Branch(4, {8}), "beyond the end"},
                                    {Branch(4, {1}), "neither branch nor leaf"},
                                    {Branch(9, {5}), "header of page 4"},
                                    {Leaf(4, {}, false, 4), "header of page 4"},
                                    {Leaf(4, {{"k", std::string(480, 'x')}}), "does not fit"}}) {
    Sample sample;
    sample.Set(4, page);
    EXPECT_THAT(BucketIn(sample.bytes), HasSubstr(words));
  }
  Sample wide;  // This tree is shallow and repeats no key, but each level multiplies the work.
  wide.Set(4, Branch(4, std::vector<uint64_t>(30, 5)));
  wide.Set(5, Leaf(5, {}));
  EXPECT_THAT(BucketIn(wide.bytes), HasSubstr("cycle"));
}

TEST(BoltFile, ChangedBytesFailTheHashAndDoNoHarmWithoutIt) {
  base::Rng rng(TestSeed());
  const std::string whole = Sample().WithHash();
  for (int round = 0; round < 10'000; ++round) {
    std::string bytes = whole;
    do {
      const uint64_t page = rng.Below(8);
      bytes[512 * page + rng.Below(100)] = static_cast<char>(rng.Below(rng.OneIn(2) ? 9 : 256));
    } while (rng.OneIn(2));
    if (bytes == whole) continue;
    ASSERT_THAT(BucketIn(bytes), HasSubstr(": it is "));
    ASSERT_LT(BucketIn(bytes.substr(0, whole.size() - 32)).size(), whole.size());
  }
}

}  // namespace
}  // namespace holdfast::ctl
