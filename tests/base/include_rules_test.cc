// Dependencies point in one direction (ARCHITECTURE.md). These tests read every source file, and
// fail for an #include against the rules below, for a directory without a rule, and for a circle.
#include <gtest/gtest.h>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "tests/source_path.h"

namespace holdfast {
namespace {

namespace fs = std::filesystem;

struct TopDirectory {
  std::string name;
  // The other top directories, or single headers, that it may include.
  std::set<std::string> uses;
  // Its directories, from the lowest layer to the highest. Each may include only those of lower
  // layers. "." is the top directory itself.
  std::vector<std::set<std::string>> layers = {{"."}};
};

const std::vector<TopDirectory> kTree = {
    {.name = "base", .uses = {}},
    {.name = "protocol", .uses = {"base"}},
    {.name = "storage", .uses = {"base"}, .layers = {{"."}, {"log", "mvcc"}}},
    {.name = "replication", .uses = {"base", "storage/damage.h", "storage/log_store.h"}},
    {.name = "wire",
     .uses = {"base"},
     .layers = {{".", "tls"}, {"net"}, {"grpc", "http"}, {"etcd", "http2", "link"}}},
    {.name = "workers_kv", .uses = {"api", "base", "protocol", "wire"}},
    {.name = "server",
     .uses = {"api", "base", "protocol", "replication", "storage", "wire", "workers_kv"},
     .layers = {{"rpc", "schema"},
                {"rights"},
                {"apply"},
                {"config", "peers", "request"},
                {"members", "metrics"},
                {"doctor"},
                {"auth", "changes", "concurrency", "expiry", "http", "kv", "lease", "maintenance",
                 "mirror", "rollouts", "start", "tls", "ui", "watch"},
                {"."}}},
    {.name = "client",
     .uses = {"api", "base", "protocol"},
     .layers = {{"include/holdfast"},
                {"common", "examples", "include/holdfast/testing", "process"},
                {"config", "versions"},
                {"disk"},
                {"core", "reach"},
                {"call"},
                {"mirror", "testing"},
                {".", "accounts", "c"}}},
    {.name = "ctl",
     .uses = {"api", "base", "client", "protocol"},
     .layers = {{"common"},
                {"remote"},
                {"output"},
                {"writes"},
                {"backup", "certs", "rollouts"},
                {"accounts", "auth", "changes", "clients", "cluster", "files", "keys",
                 "maintenance", "members", "migrate"},
                {"command_line"},
                {"."}}},
    {.name = "agent",
     .uses = {"api", "base", "client", "protocol", "wire", "workers_kv"},
     .layers = {{"common", "config"},
                {"files", "start", "store"},
                {"mirror"},
                {"site"},
                {"serve"},
                {"accounts"},
                {"."}}},
    {.name = "bench",
     .uses = {"api", "base", "client", "ctl", "protocol", "replication", "server", "storage",
              "wire"},
     .layers = {{"cluster"},
                {"load", "micro"},
                {"harness"},
                {"drills", "scaling", "suites"},
                {".", "demo"}}},
    {.name = "deploy",
     .uses = {"agent", "api", "base", "bench", "ctl", "server"},
     .layers = {{"manual", "wheel"}}},
};

// Tests may include anything, as long as their directories form no circle.
const std::string kTests = "tests";
// In wire/, only this directory knows the store's API.
const std::string kWireForEtcd = "wire/etcd";

std::string TopOf(const std::string& path) { return path.substr(0, path.find('/')); }
std::string DirectoryOf(const std::string& path) { return fs::path(path).parent_path(); }

const TopDirectory* RulesOf(const std::string& path) {
  const auto found = std::ranges::find(kTree, TopOf(path), &TopDirectory::name);
  return found == kTree.end() ? nullptr : &*found;
}

// Returns nullopt if the file's directory has no rule.
std::optional<size_t> LayerOf(const std::string& path) {
  const TopDirectory* top = RulesOf(path);
  if (top == nullptr) return std::nullopt;
  const std::string directory = fs::path(DirectoryOf(path)).lexically_relative(top->name);
  for (size_t layer = 0; layer < top->layers.size(); ++layer) {
    if (top->layers[layer].contains(directory)) return layer;
  }
  return std::nullopt;
}

// Both paths are relative to the root of the repository.
bool MayInclude(const std::string& source, const std::string& header) {
  if (TopOf(source) == kTests || DirectoryOf(source) == DirectoryOf(header)) return true;
  const std::optional<size_t> layer = LayerOf(source);
  if (!layer) return false;
  const std::string other = TopOf(header);
  if (other == TopOf(source)) return LayerOf(header).value_or(*layer) < *layer;
  if (DirectoryOf(source) == kWireForEtcd && (other == "api" || other == "protocol")) return true;
  const std::set<std::string>& uses = RulesOf(source)->uses;
  return uses.contains(other) || uses.contains(header);
}

// Returns the path of the header that the line includes, or nullopt unless it is one of ours.
std::optional<std::string> HeaderOf(const std::string& line) {
  const size_t hash = line.find_first_not_of(" \t");
  if (hash == std::string::npos || line[hash] != '#') return std::nullopt;
  const size_t open = line.find_first_of("\"<", hash);
  if (open == std::string::npos || open < line.find("include", hash)) return std::nullopt;
  const std::string name = line.substr(open + 1, line.find_first_of("\">", open + 1) - open - 1);
  if (name.ends_with(".pb.h")) {
    return name.starts_with("google/") ? std::nullopt : std::optional("api/" + name);
  }
  if (name.starts_with("holdfast/")) return "client/include/" + name;
  if (name.contains('/') && fs::exists(SourcePath(name))) return name;
  return std::nullopt;
}

// Maps a name to the names that it depends on.
using Graph = std::map<std::string, std::set<std::string>>;

bool HasCMakeFile(const fs::path& directory) { return fs::exists(directory / "CMakeLists.txt"); }

// Returns the includes of every C++ file in the top directories that have rules or a
// CMakeLists.txt.
Graph ReadIncludes() {
  Graph includes;
  const fs::path root = SourcePath("");
  for (const fs::directory_entry& top : fs::directory_iterator(root)) {
    const std::string name = top.path().filename();
    if (!HasCMakeFile(top) && RulesOf(name) == nullptr) continue;
    for (const fs::directory_entry& file : fs::recursive_directory_iterator(top)) {
      if (file.path().extension() != ".h" && file.path().extension() != ".cc") continue;
      std::set<std::string>& headers = includes[fs::relative(file, root)];
      std::ifstream in(file.path());
      for (std::string line; std::getline(in, line);) {
        if (const auto header = HeaderOf(line)) headers.insert(*header);
      }
    }
  }
  return includes;
}

const Graph& Includes() {
  static const Graph kIncludes = ReadIncludes();
  return kIncludes;
}

// Returns the names that are in a circle or depend on one.
std::set<std::string> InCircles(Graph graph) {
  const auto is_resolved = [&graph](const Graph::value_type& node) {
    return std::ranges::none_of(node.second, [&](const std::string& other) {
      return other != node.first && graph.contains(other);
    });
  };
  while (std::erase_if(graph, is_resolved) > 0) {
  }
  std::set<std::string> names;
  for (const auto& [name, others] : graph) names.insert(name);
  return names;
}

TEST(IncludeRules, EveryIncludeFollowsThem) {
  size_t count = 0;
  for (const auto& [source, headers] : Includes()) {
    count += headers.size();
    for (const std::string& header : headers) {
      EXPECT_TRUE(MayInclude(source, header)) << source << " must not include " << header;
    }
  }
  EXPECT_GT(count, 1000U);
}

TEST(IncludeRules, EveryDirectoryHasOneAndEveryOneHasItsDirectory) {
  std::set<std::string> directories;
  for (const auto& [source, headers] : Includes()) {
    if (TopOf(source) != kTests) directories.insert(DirectoryOf(source));
  }
  for (const TopDirectory& top : kTree) {
    for (const std::set<std::string>& layer : top.layers) {
      for (const std::string& name : layer) {
        const std::string path = name == "." ? top.name : top.name + "/" + name;
        EXPECT_EQ(directories.erase(path), 1U) << path << " has no C++ files, or is in two layers";
      }
    }
  }
  EXPECT_EQ(directories, std::set<std::string>()) << "these have no rule";
}

TEST(IncludeRules, NoDirectoriesIncludeEachOtherInACircle) {
  Graph directories;
  for (const auto& [source, headers] : Includes()) {
    for (const std::string& header : headers) {
      directories[DirectoryOf(source)].insert(DirectoryOf(header));
    }
  }
  EXPECT_EQ(InCircles(directories), std::set<std::string>());
}

TEST(IncludeRules, TheyAllowNoCircleOfTopDirectories) {
  Graph allowed;
  for (const TopDirectory& top : kTree) {
    for (const std::string& used : top.uses) allowed[top.name].insert(TopOf(used));
  }
  EXPECT_EQ(InCircles(allowed), std::set<std::string>());
}

TEST(IncludeRules, TheChecksNoticeViolations) {
  EXPECT_FALSE(MayInclude("base/ids.h", "storage/log_store.h"));
  EXPECT_FALSE(MayInclude("base/ids.h", "api/holdfast/raft.pb.h"));
  EXPECT_TRUE(MayInclude("replication/workers.h", "storage/log_store.h"));
  EXPECT_FALSE(MayInclude("replication/workers.h", "storage/mvcc/mvcc_store.h"));
  EXPECT_FALSE(MayInclude("wire/net/socket.h", "api/etcd/rpc.pb.h"));
  EXPECT_FALSE(MayInclude("client/client.cc", "ctl/common/commands.h"));
  EXPECT_FALSE(MayInclude("client/core/mirror_core.h", "client/mirror/mirror_set.h"));
  EXPECT_FALSE(MayInclude("client/call/call.cc", "client/engine.h"));
  EXPECT_FALSE(MayInclude("server/kv/kv_service.cc", "server/watch/watch_hub.h"));
  EXPECT_FALSE(MayInclude("server/new/service.cc", "base/ids.h"));
  EXPECT_FALSE(MayInclude("server/server.cc", "server/new/service.h"));
  EXPECT_FALSE(MayInclude("bench/main.cc", "tests/seed.h"));
  EXPECT_EQ(HeaderOf("#include \"base/ids.h\"  // why"), "base/ids.h");
  EXPECT_EQ(HeaderOf("  # include <holdfast/client.h>"), "client/include/holdfast/client.h");
  EXPECT_EQ(HeaderOf("#include \"etcd/rpc.grpc.pb.h\""), "api/etcd/rpc.grpc.pb.h");
  EXPECT_EQ(HeaderOf("#include \"absl/status/status.h\""), std::nullopt);
  EXPECT_EQ(HeaderOf("// include \"base/ids.h\""), std::nullopt);
  EXPECT_EQ(InCircles({{"a", {"b"}}, {"b", {"c"}}, {"c", {"a", "d"}}, {"d", {"d"}}}),
            std::set<std::string>({"a", "b", "c"}));
}

}  // namespace
}  // namespace holdfast
