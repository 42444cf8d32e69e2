// Helpers that tell ThreadSanitizer about synchronization inside a library that is not
// instrumented. A function that the program defines replaces the shared library's function of the
// same name, even for the library's own calls. Each replacement annotates the ordering that the
// function guarantees, and calls the original.
#pragma once

#include <dlfcn.h>

#include <cstdio>
#include <cstdlib>

// Defined by ThreadSanitizer's runtime.
extern "C" {
void AnnotateHappensBefore(const char* file, int line, const volatile void* address);
void AnnotateHappensAfter(const char* file, int line, const volatile void* address);
void AnnotateIgnoreReadsBegin(const char* file, int line);
void AnnotateIgnoreReadsEnd(const char* file, int line);
}

namespace holdfast::sanitize {

// What a thread did before Release happens before what follows a later Acquire of that address.
inline void Release(const void* address) { AnnotateHappensBefore(__FILE__, __LINE__, address); }
inline void Acquire(const void* address) { AnnotateHappensAfter(__FILE__, __LINE__, address); }

// Returns the library's own definition of `symbol`. A member function takes `this` as its first
// argument.
template <class Signature>
Signature* Original(const char* symbol) {
  void* const function = dlsym(RTLD_NEXT, symbol);
  if (function == nullptr) {  // Not a CHECK, because logging may take the locks that are replaced.
    std::fprintf(stderr, "tests/sanitize: no library defines %s; was one upgraded?\n", symbol);
    std::abort();
  }
  return reinterpret_cast<Signature*>(function);
}

}  // namespace holdfast::sanitize
