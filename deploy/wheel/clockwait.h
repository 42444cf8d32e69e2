// Declares pthread_cond_clockwait for a build against a glibc before 2.30, which lacks it. Without
// that function, std::condition_variable times its waits by the wall clock, so the library's timers
// would stall on every machine whose clock is set back. CMakeLists.txt includes this in every file.
#pragma once

#include <pthread.h>

extern "C" int pthread_cond_clockwait(pthread_cond_t* condition, pthread_mutex_t* mutex,
                                      clockid_t clock, const timespec* deadline);
