// Builds the sanitizers' options into every program, because tests start members with an empty
// environment. Each process writes its reports to a file, so a report counts even if no test looks
// at how the process ends. ASAN_OPTIONS and TSAN_OPTIONS still override these.

#define HOLDFAST_LOG_OPTIONS "log_path='" HOLDFAST_REPORTS "/report' log_exe_name=1 "

// The sanitizers call these before they are initialized, so the functions are not instrumented.
extern "C" {

[[gnu::no_sanitize_address]] const char* __asan_default_options() {
  return HOLDFAST_LOG_OPTIONS "detect_stack_use_after_return=1";
}

[[gnu::no_sanitize_thread]] const char* __tsan_default_options() {
  return HOLDFAST_LOG_OPTIONS "suppressions='" HOLDFAST_SUPPRESSIONS "'";
}

}  // extern "C"
