#include "bench/demo/corpus.h"

#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <initializer_list>
#include <iterator>
#include <optional>
#include <string_view>

#include <fmt/format.h>

#include "bench/cluster/local_cluster.h"

namespace holdfast::bench {
namespace {

namespace fs = std::filesystem;

// The first of these paths that exists. A relative one is looked for in the conda environment.
std::optional<fs::path> Find(std::initializer_list<fs::path> paths) {
  const char* const conda = std::getenv("CONDA_PREFIX");
  for (const fs::path& path : paths) {
    if (path.is_relative() && conda == nullptr) continue;
    const fs::path whole = path.is_relative() ? conda / path : path;
    if (std::error_code error; fs::exists(whole, error)) return whole;
  }
  return std::nullopt;
}

absl::Status Unreadable(const fs::path& path) {
  return absl::NotFoundError(fmt::format("cannot read {}", path.string()));
}

void Add(Corpus& corpus, const char* source, std::string_view name, std::string value) {
  std::string key = fmt::format("{}{}/{}", kCorpusPrefix, source, name);
  corpus.bytes += key.size() + value.size();
  if (corpus.entries.emplace(std::move(key), std::move(value)).second) ++corpus.sources[source];
}

absl::Status AddPublicSuffixes(Corpus& corpus) {
  const auto list = Find({"/usr/share/publicsuffix/public_suffix_list.dat"});
  if (!list.has_value()) return absl::OkStatus();
  std::ifstream in(*list);
  if (!in) return Unreadable(*list);
  std::string section = "ICANN";
  for (std::string line; std::getline(in, line);) {
    if (line.find("===BEGIN PRIVATE DOMAINS===") != std::string::npos) section = "PRIVATE";
    if (line.empty() || line.starts_with("//")) continue;
    Add(corpus, "publicsuffix", line, section + " " + line);
  }
  return absl::OkStatus();
}

absl::Status AddCertificates(Corpus& corpus) {
  const auto bundle = Find(
      {"/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "ssl/cacert.pem"});
  if (!bundle.has_value()) return absl::OkStatus();
  std::ifstream in(*bundle);
  if (!in) return Unreadable(*bundle);
  std::string pem;
  int number = 0;
  for (std::string line; std::getline(in, line);) {
    pem += line + "\n";
    if (line != "-----END CERTIFICATE-----") continue;
    Add(corpus, "ca-certificates", fmt::format("{:04}", ++number), std::move(pem));
    pem.clear();
  }
  return absl::OkStatus();
}

absl::Status AddZones(Corpus& corpus) {
  // The archive brings its own, because a machine may have none.
  const auto zones = Find({BinaryBesideOwn("zoneinfo"), "/usr/share/zoneinfo", "share/zoneinfo"});
  if (!zones.has_value()) return absl::OkStatus();
  std::error_code error;
  auto tree = fs::recursive_directory_iterator(
      *zones, fs::directory_options::follow_directory_symlink, error);
  if (error) return Unreadable(*zones);
  for (const fs::directory_entry& file : tree) {
    if (!file.is_regular_file()) continue;
    std::ifstream in(file.path(), std::ios::binary);
    if (!in) return Unreadable(file.path());
    std::string bytes((std::istreambuf_iterator<char>(in)), std::istreambuf_iterator<char>());
    Add(corpus, "zoneinfo", fs::relative(file.path(), *zones).string(), std::move(bytes));
  }
  std::ifstream source(*zones / "tzdata.zi");
  int number = 0;
  for (std::string line; std::getline(source, line);) {
    Add(corpus, "tzdata.zi", fmt::format("{:06}", ++number), line);
  }
  return absl::OkStatus();
}

}  // namespace

absl::StatusOr<Corpus> LoadCorpus() {
  Corpus corpus;
  for (const auto& add : {AddPublicSuffixes, AddCertificates, AddZones}) {
    const absl::Status added = add(corpus);
    if (!added.ok()) return added;
  }
  if (corpus.entries.empty()) {
    return absl::NotFoundError(
        "the demo has no input: install the package tzdata, ca-certificates or publicsuffix");
  }
  return corpus;
}

}  // namespace holdfast::bench
