#include "agent/config/default_directory.h"

#include <sys/stat.h>
#include <unistd.h>

#include <cstdlib>
#include <string_view>

#include "client/process/process.h"

namespace holdfast::agent {
namespace {

// Returns true if the environment variable is set, and names something other than `directory`.
bool NamesAnother(const char* variable, std::string_view directory) {
  const char* const value = std::getenv(variable);
  return value != nullptr && value != directory;
}

// A volume of Kubernetes belongs to root. Root can also write to the directory of another user's
// agent, which it must leave alone.
bool IsForThisUser(const std::string& directory) {
  struct stat info = {};
  if (stat(directory.c_str(), &info) != 0) return false;
  return info.st_uid == geteuid() || (geteuid() != 0 && access(directory.c_str(), W_OK) == 0);
}

bool HasHadAgent(const std::string& directory) {
  return access((directory + "/agent.lock").c_str(), F_OK) == 0;
}

}  // namespace

std::string DefaultDirectory(const std::string& state) {
  const std::string of_library = internal::DefaultCacheDir();
  const std::string own = state + "/copies";
  const bool uses_own = !NamesAnother("HOLDFAST_CACHE_DIR", own) &&
                        !NamesAnother("STATE_DIRECTORY", state) && IsForThisUser(state) &&
                        (HasHadAgent(own) || !HasHadAgent(of_library));
  return uses_own ? own : of_library;
}

}  // namespace holdfast::agent
