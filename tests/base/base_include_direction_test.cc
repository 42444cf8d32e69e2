// The folders of the repository, and the rooms in them, may know each other in one direction only
// (ARCHITECTURE.md): this reads every source file and fails on an #include that points elsewhere.
#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>
#include <iterator>
#include <map>
#include <optional>
#include <regex>
#include <set>
#include <string>
#include <string_view>

#include "tests/source_path.h"

namespace holdfast {
namespace {

const std::set<std::string> kFolders = {"agent",  "api",         "base",       "bench",
                                        "client", "replication", "server",     "storage",
                                        "tests",  "wire",        "workers_kv", "protocol"};

// Who may include whom, besides itself. bench and tests may include everything.
const std::map<std::string, std::set<std::string>> kArrows = {
    {"base", {}},
    {"protocol", {"base"}},
    {"storage", {"base"}},
    {"replication", {"storage/log_store.h", "storage/damage.h", "base"}},
    {"wire", {"base"}},
    {"workers_kv", {"wire", "protocol", "api", "base"}},
    {"agent", {"client", "workers_kv", "wire", "protocol", "api", "base"}},
    {"server", {"replication", "storage", "workers_kv", "wire", "protocol", "api", "base"}},
    {"client", {"protocol", "api", "base"}},
};

// The same for the rooms of a folder. What lies in the folder itself puts the rooms together: it
// may include all of them, and what it offers (storage/file.h) is for all.
const std::map<std::string, std::set<std::string>> kRooms = {
    {"server/config", {}},
    {"server/rpc", {}},
    {"server/rights", {"rpc"}},
    {"server/schema", {}},
    {"server/apply", {"rpc", "rights", "schema"}},
    {"server/peers", {"rpc", "apply"}},
    {"server/request", {"rpc", "rights", "schema", "apply"}},
    {"server/metrics", {"config", "rpc", "apply", "request"}},
    {"server/kv", {"rpc", "rights", "apply", "request", "metrics"}},
    {"server/watch", {"rpc", "rights", "apply", "request", "metrics"}},
    {"server/lease", {"rpc", "rights", "apply", "request", "metrics", "peers"}},
    {"server/expiry", {"rpc", "rights", "apply", "request", "metrics", "peers"}},
    {"server/mirror", {"rpc", "rights", "apply", "request", "metrics"}},
    {"server/changes", {"rpc", "rights", "apply", "request", "metrics"}},
    {"server/rollouts", {"rpc", "rights", "apply", "request", "metrics", "peers"}},
    {"server/ui", {"config", "metrics", "rpc", "apply", "request", "peers"}},
    {"server/maintenance", {"config", "rpc", "rights", "apply", "request", "metrics", "peers"}},
    {"server/concurrency", {"rpc"}},
    {"server/auth", {"config", "rpc", "rights", "apply", "request", "metrics", "peers"}},
    {"server/tls", {"config", "metrics"}},
    {"server/members", {"config", "rpc", "rights", "apply", "request", "peers"}},
    {"server/http", {"config", "rpc", "apply", "metrics"}},
    {"server/start", {"config", "rights", "apply", "request", "peers", "members"}},
    {"storage/log", {}},
    {"storage/history", {"mvcc"}},
    {"storage/mvcc", {"history"}},
    {"client/common", {}},
    {"client/files", {}},
    {"client/config", {"common"}},
    {"client/c", {"common", "config", "disk", "mirror", "status", "versions"}},
    {"client/status", {"common", "disk", "mirror"}},
    {"client/accounts", {"c", "common", "disk", "mirror", "versions"}},
    {"client/reach", {"config", "disk"}},
    {"client/call", {"common", "config", "disk", "reach"}},
    {"client/disk", {"common", "versions"}},
    {"client/versions", {"common"}},
    {"client/mirror", {"call", "common", "config", "disk", "reach", "versions"}},
    {"bench/cluster", {}},
    {"bench/go_load", {}},
    {"bench/load", {"cluster"}},
    {"bench/harness", {"cluster", "load"}},
    {"bench/suites", {"cluster", "load", "harness"}},
    {"bench/drills", {"cluster", "load", "harness"}},
    {"bench/scaling", {"cluster", "load", "harness"}},
    {"bench/micro", {"cluster"}},
    {"bench/demo", {"cluster"}},
};

bool EndsWith(std::string_view text, std::string_view end) {
  return text.size() >= end.size() && text.substr(text.size() - end.size()) == end;
}

// The folder an include path leads to; nullopt: not ours.
std::optional<std::string> FolderOf(const std::string& include) {
  if (EndsWith(include, ".pb.h")) return "api";  // generated
  const std::string first = include.substr(0, include.find('/'));
  if (first == "holdfast") return "client";  // client/include: the public headers
  if (kFolders.contains(first) && include.find('/') != std::string::npos) return first;
  return std::nullopt;
}

bool Allowed(const std::string& from, const std::string& include) {
  const auto folder = FolderOf(include);
  if (!folder || *folder == from) return true;
  const auto arrows = kArrows.find(from);
  if (arrows == kArrows.end()) return true;
  return arrows->second.contains(*folder) || arrows->second.contains(include);
}

// "a/b" of "a/b/c.h"; empty for a file of no room.
std::string RoomOf(const std::string& path) {
  const size_t first = path.find('/');
  const size_t second = path.find('/', first + 1);
  return first == std::string::npos || second == std::string::npos ? "" : path.substr(0, second);
}

// `from`: a source file, as an include would name it.
bool RoomAllowed(const std::string& from, const std::string& include) {
  const std::string room = RoomOf(from);
  const std::string other = RoomOf(include);
  const std::string folder = room.substr(0, room.find('/') + 1);
  const auto rules = kRooms.find(room);
  if (rules == kRooms.end() || other == room) return true;
  // The top of client/ only puts the library together.
  if (other.empty()) return folder != "client/" || !include.starts_with(folder);
  if (!other.starts_with(folder)) return true;  // kArrows
  return rules->second.contains(other.substr(folder.size()));
}

// "x/y.h" of a line `#include "x/y.h"` or <x/y.h>; empty for any other line.
std::string IncludeOf(const std::string& line) {
  const size_t hash = line.find_first_not_of(" \t");
  if (hash == std::string::npos || line[hash] != '#') return "";
  const size_t word = line.find("include", hash);
  const size_t open = line.find_first_of("\"<", hash);
  if (word == std::string::npos || open == std::string::npos || open < word) return "";
  const size_t close = line.find_first_of("\">", open + 1);
  return close == std::string::npos ? "" : line.substr(open + 1, close - open - 1);
}

TEST(IncludeDirection, IsKeptByEverySourceFile) {
  namespace fs = std::filesystem;
  size_t files = 0, includes = 0;
  for (const auto& [folder, arrows] : kArrows) {
    const fs::path root = SourcePath(folder);
    ASSERT_TRUE(fs::exists(root)) << root;
    for (const fs::directory_entry& file : fs::recursive_directory_iterator(root)) {
      const std::string name = file.path().string();
      if (!file.is_regular_file() || !(EndsWith(name, ".h") || EndsWith(name, ".cc"))) continue;
      ++files;
      std::ifstream in(file.path());
      std::string line;
      for (int number = 1; std::getline(in, line); ++number) {
        const std::string include = IncludeOf(line);
        includes += include.empty() ? 0 : 1;
        const std::string path = folder + "/" + fs::relative(file.path(), root).string();
        // Only this directory of wire/ knows the store's API.
        const bool is_api = FolderOf(include) == "api" || FolderOf(include) == "protocol";
        if (RoomOf(path) == "wire/etcd" && is_api) continue;
        EXPECT_TRUE(Allowed(folder, include))
            << name << ":" << number << ": " << folder << "/ must not include " << include;
        EXPECT_TRUE(RoomAllowed(path, include))
            << name << ":" << number << ": " << RoomOf(path) << "/ must not include " << include;
      }
    }
  }
  EXPECT_GT(files, 20u);
  EXPECT_GT(includes, 100u);
}

TEST(IncludeDirection, EachRoomHasItsRule) {
  for (const std::string folder : {"server", "storage", "client", "bench"}) {
    for (const auto& room : std::filesystem::directory_iterator(SourcePath(folder))) {
      const std::string name = folder + "/" + room.path().filename().string();
      // These are programs of their own, over what the library's users see and more.
      const bool free = folder == "client" && !kRooms.contains(name);
      EXPECT_TRUE(free || !room.is_directory() || kRooms.contains(name)) << name;
    }
  }
}

// A comment that sends its reader to a page that is not there.
TEST(Comments, NameNoPageThatDoesNotExist) {
  const std::regex page("docs/[A-Za-z0-9_/-]+\\.md");
  size_t found = 0;
  for (const std::string& folder : kFolders) {
    for (const auto& file : std::filesystem::recursive_directory_iterator(SourcePath(folder))) {
      const std::string name = file.path().string();
      if (!(EndsWith(name, ".h") || EndsWith(name, ".cc") || EndsWith(name, ".proto"))) continue;
      std::ifstream in(file.path());
      const std::string text{std::istreambuf_iterator<char>(in), {}};
      for (std::sregex_iterator it(text.begin(), text.end(), page), end; it != end; ++it, ++found) {
        EXPECT_TRUE(std::filesystem::exists(SourcePath(it->str()))) << name << ": " << it->str();
      }
    }
  }
  EXPECT_GT(found, 20u);
}

TEST(IncludeDirection, TheRulesThemselves) {
  EXPECT_TRUE(Allowed("base", "base/ids.h"));
  EXPECT_TRUE(Allowed("base", "absl/status/status.h"));
  EXPECT_TRUE(Allowed("base", "vector"));
  EXPECT_FALSE(Allowed("base", "storage/log_store.h"));
  EXPECT_FALSE(Allowed("base", "holdfast/raft.pb.h"));
  EXPECT_FALSE(Allowed("storage", "replication/raft_core.h"));
  EXPECT_TRUE(Allowed("replication", "storage/log_store.h"));
  EXPECT_FALSE(Allowed("replication", "storage/mvcc/mvcc_store.h"));
  EXPECT_FALSE(Allowed("replication", "etcd/rpc.pb.h"));
  EXPECT_FALSE(Allowed("replication", "server/server.h"));
  EXPECT_TRUE(Allowed("server", "etcd/rpc.grpc.pb.h"));
  EXPECT_FALSE(Allowed("server", "client/config/policy.h"));
  EXPECT_TRUE(Allowed("client", "holdfast/client.h"));
  EXPECT_TRUE(Allowed("client", "holdfast/raft.pb.h"));
  EXPECT_FALSE(Allowed("client", "server/server.h"));
  EXPECT_FALSE(Allowed("client", "bench/load/keys.h"));
  EXPECT_TRUE(RoomAllowed("server/kv/kv_service.cc", "server/request/admission.h"));
  EXPECT_FALSE(RoomAllowed("server/kv/kv_service.cc", "server/watch/watch_hub.h"));
  EXPECT_FALSE(RoomAllowed("server/apply/state_machine.h", "server/request/request_pipeline.h"));
  EXPECT_TRUE(RoomAllowed("server/server.cc", "server/watch/watch_hub.h"));
  EXPECT_TRUE(RoomAllowed("client/call/call.cc", "client/config/endpoint.h"));
  EXPECT_FALSE(RoomAllowed("client/call/call.cc", "client/engine.h"));
  EXPECT_FALSE(RoomAllowed("storage/log/log_scan.cc", "storage/mvcc/mvcc_store.h"));
  EXPECT_TRUE(RoomAllowed("server/kv/kv_service.cc", "storage/mvcc/mvcc_store.h"));
  EXPECT_EQ(IncludeOf("#include \"base/ids.h\"  // why"), "base/ids.h");
  EXPECT_EQ(IncludeOf("  # include <vector>"), "vector");
  EXPECT_EQ(IncludeOf("// include \"x/y.h\""), "");
}

}  // namespace
}  // namespace holdfast
