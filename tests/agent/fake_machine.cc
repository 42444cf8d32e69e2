// A library for LD_PRELOAD that makes a process see a different boot of the machine. The process
// reads its boot id from the file $FAKE_MACHINE/boot_id. Its clock counts as synchronized while the
// file $FAKE_MACHINE/synchronized exists.
#include <dlfcn.h>
#include <sys/timex.h>
#include <unistd.h>

#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <string>

namespace {

std::string MachineFile(const char* name) {
  const char* const directory = getenv("FAKE_MACHINE");
  return std::string(directory != nullptr ? directory : "") + "/" + name;
}

FILE* OpenWith(const char* function, const char* path, const char* mode) {
  const auto real =
      reinterpret_cast<FILE* (*)(const char*, const char*)>(dlsym(RTLD_NEXT, function));
  const bool boot_id = strcmp(path, "/proc/sys/kernel/random/boot_id") == 0;
  return real(boot_id ? MachineFile("boot_id").c_str() : path, mode);
}

}  // namespace

// NOLINTBEGIN(readability-*): these have the C library's names.
extern "C" int adjtimex(timex* state) noexcept {
  const bool synchronized = access(MachineFile("synchronized").c_str(), F_OK) == 0;
  state->status = synchronized ? 0 : STA_UNSYNC;
  state->maxerror = 50'000;
  return synchronized ? TIME_OK : TIME_ERROR;
}

// libstdc++ calls either fopen or fopen64, depending on how it was built.
extern "C" FILE* fopen(const char* path, const char* mode) { return OpenWith("fopen", path, mode); }
extern "C" FILE* fopen64(const char* path, const char* mode) {
  return OpenWith("fopen64", path, mode);
}
// NOLINTEND(readability-*)
