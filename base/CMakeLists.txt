add_library(holdfast_base STATIC
  address_book.cc atomic_file.cc boot_identity.cc check.cc clock.cc crc32c.cc endpoint.cc file.cc
  file_error.cc frames.cc futex.cc json_reader.cc log.cc log_limit.cc log_queue.cc memory_limit.cc
  pem.cc percent.cc pool.cc rng.cc
  runtime.cc secret_text.cc shell_line.cc standard_output.cc steady.cc strings.cc timer.cc
  user_text.cc version.cc wall_reading.cc)
set_source_files_properties(version.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON
  SKIP_PRECOMPILE_HEADERS ON COMPILE_DEFINITIONS HOLDFAST_VERSION="${PROJECT_VERSION}")
target_include_directories(holdfast_base PUBLIC ${PROJECT_SOURCE_DIR})
target_link_libraries(holdfast_base PUBLIC
  holdfast_warnings absl::status absl::statusor absl::strings absl::synchronization absl::time
  absl::any_invocable absl::flat_hash_map absl::btree spdlog::spdlog
  PRIVATE nlohmann_json::nlohmann_json)
if(TARGET holdfast_deps::isal)
  target_link_libraries(holdfast_base PRIVATE holdfast_deps::isal)
  target_compile_definitions(holdfast_base PRIVATE HOLDFAST_HAS_ISAL)
endif()

# For our own programs: all that waits in them by Abseil's timeouts, gRPC's timers too, waits by the
# steady clock. Not for the client library, which is a guest in its process.
# Abseil does that by itself from release 20230802 on.
if(absl_VERSION MATCHES "^20220623")
  add_library(holdfast_steady_absl OBJECT steady_absl.cc)
  target_link_libraries(holdfast_steady_absl PUBLIC holdfast_base)
else()
  add_library(holdfast_steady_absl INTERFACE)
  if(PROJECT_IS_TOP_LEVEL AND absl_VERSION AND absl_VERSION VERSION_LESS 20230802)
    message(WARNING "With Abseil ${absl_VERSION}, gRPC's timers stall when the clock is set back.")
  endif()
endif()

# Also only for our own programs.
add_library(holdfast_grpc_log STATIC grpc_log_sink.cc)
target_link_libraries(holdfast_grpc_log PRIVATE holdfast_base gRPC::grpc++ protobuf::libprotobuf
  $<TARGET_NAME_IF_EXISTS:absl::log_globals> $<TARGET_NAME_IF_EXISTS:absl::log_initialize>
  $<TARGET_NAME_IF_EXISTS:absl::log_sink_registry>)

# Runs other programs. The client library does not need it.
add_library(holdfast_host STATIC child.cc program_run.cc)
target_link_libraries(holdfast_host PUBLIC holdfast_base)

# Passwords and JWTs. Apart, so that a program that uses neither links without libcrypt.
add_library(holdfast_crypto STATIC jwt.cc password.cc)
target_link_libraries(holdfast_crypto
  PUBLIC holdfast_base
  PRIVATE holdfast_deps::crypt OpenSSL::Crypto nlohmann_json::nlohmann_json)

add_library(holdfast_certificate STATIC certificate.cc certificate_id.cc)
target_link_libraries(holdfast_certificate PUBLIC holdfast_base PRIVATE OpenSSL::Crypto)
