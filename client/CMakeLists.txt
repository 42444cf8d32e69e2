# libholdfast and its examples. Knows api/, protocol/ and base/ only.
include(GNUInstallDirs)
include(CMakePackageConfigHelpers)

# Objects of their own, never in a unit with others: a program that links the archive by hand needs
# libcrypt only if it uses Accounts.
add_library(holdfast_accounts OBJECT
  accounts/account_snapshot.cc accounts/digests.cc accounts/fields.cc accounts/grant.cc
  accounts/make_records.cc accounts/names.cc accounts/read_records.cc accounts/accounts.cc
  c/c_accounts.cc accounts/verification_cache.cc accounts/signing.cc
  accounts/account_checker.cc accounts/account_store.cc accounts/user_changes.cc
  c/c_account_writes.cc)
target_include_directories(holdfast_accounts PRIVATE include)
target_link_libraries(holdfast_accounts PRIVATE
  holdfast_base holdfast_messages OpenSSL::Crypto nlohmann_json::nlohmann_json)
set(holdfast_inner_objects $<TARGET_OBJECTS:holdfast_base> $<TARGET_OBJECTS:holdfast_messages>
    $<TARGET_OBJECTS:holdfast_library_stubs> $<TARGET_OBJECTS:holdfast_accounts>
    $<TARGET_OBJECTS:holdfast_crypto> $<TARGET_OBJECTS:holdfast_protocol>)

# These have no CMake package that an installed library could name, so they are linked by path.
set(holdfast_plain_libraries ${HOLDFAST_crypt_LIBRARY})
set(holdfast_pc_isal "")
if(TARGET holdfast_deps::isal)
  list(APPEND holdfast_plain_libraries ${HOLDFAST_isal_LIBRARY})
  set(holdfast_pc_isal libisal)
endif()

# One archive that needs no other of ours: the objects of base/, protocol/ and api/ are inside, so
# that a service links libholdfast.a and its dependencies, whether in this tree or installed.
add_library(holdfast_client STATIC
  c/c_api.cc client.cc config/config_json.cc config/endpoint.cc engine.cc common/error.cc common/freshness.cc common/observer.cc config/options.cc
  process/descriptor.cc config/login_secret.cc config/named_file.cc config/policy.cc process/process.cc config/tls_files.cc
  config/service_dir.cc process/threads.cc call/channel.cc call/channel_sockets.cc
  config/host_address.cc
  call/call.cc call/call_failover.cc call/call_errors.cc call/call_stats.cc call/connections.cc call/credentials.cc
  call/dispatcher.cc call/endpoint_set.cc call/event_loop.cc call/exchange_link.cc
  call/exchange_wire.cc call/fresh_gate.cc call/grpc_internals.cc call/grpc_log.cc call/grpc_use.cc
  call/handshake_errors.cc call/hedge.cc
  call/hedge_queue.cc call/logins.cc call/outcome.cc call/retry_budget.cc
  call/rollout_calls.cc call/router.cc call/rpc.cc
  call/send_queue.cc call/server_check.cc call/session.cc call/session_exit.cc
  call/steady_timers.cc call/try_table.cc call/wire.cc
  call/address_keeper.cc call/endpoint_monitor.cc reach/address_file.cc reach/probe_record.cc reach/seen_stores.cc
  call/member_follower.cc reach/known_members.cc reach/learned_endpoints.cc reach/members_file.cc
  disk/cache_directory.cc process/disk_file.cc disk/disk_keeper.cc
  disk/generation_file.cc disk/last_good.cc disk/cache_reader.cc mirror/cache_endpoints.cc
  mirror/endpoint_aliases.cc
  disk/override_file.cc disk/cache_tip.cc disk/cache_writer.cc disk/old_cache.cc
  disk/probation_record.cc disk/retention.cc disk/revision_floor.cc disk/write_turn.cc
  disk/cache_writer_upkeep.cc disk/change_log.cc disk/changed_keys.cc
  process/scheduler.cc disk/slot_file.cc disk/stored_claim.cc disk/surroundings.cc
  process/termination.cc disk/trial_file.cc disk/log_file.cc disk/record_log.cc
  mirror/reconnect_schedule.cc core/guards.cc core/snapshot_history.cc mirror/judge.cc mirror/live_keys.cc
  mirror/mirror_disk.cc mirror/mirror_impl.cc mirror/mirror_live.cc mirror/mirror_read.cc
  mirror/mirror_set.cc core/override_layer.cc core/probation.cc mirror/published.cc
  mirror/uplink.cc mirror/denial_tracker.cc mirror/mirror_auth.cc core/approval_tracker.cc
  mirror/mirror_callbacks.cc mirror/mirror_report.cc mirror/mirror_start.cc mirror/mirror_moves.cc
  mirror/mirror_check_in.cc core/rollout_participant.cc core/quarantine.cc
  core/change_guards.cc core/core_cache.cc core/core_trials.cc
  core/track_rejected.cc core/mirror_core.cc core/overrides.cc
  core/versions.cc core/withdrawal.cc core/core_overrides.cc
  disk/live_value_file.cc mirror/last_valid_records.cc mirror/live_handle.cc
  process/orderly_exit.cc core/core_start.cc mirror/mirror_open.cc
  mirror/cache_listing.cc mirror/mirror_log.cc mirror/mirror_metrics.cc mirror/mirror_fork.cc
  mirror/exit_report.cc mirror/lost_revocations.cc mirror/mirror_restores.cc
  disk/cluster_caches.cc disk/time_file.cc mirror/mirror_time.cc mirror/own_write_wait.cc
  mirror/confirmations.cc
  core/override_ends.cc mirror/mirror_site.cc mirror/site_route.cc call/site_monitor.cc
  versions/block_heap.cc versions/expiry_index.cc versions/record_batch.cc versions/store_records.cc
  versions/key_tree.cc versions/pins.cc versions/shard_table.cc versions/snapshot.cc
  versions/version_store.cc c/c_bridge.cc c/c_txn.cc c/c_watch.cc
  ${holdfast_inner_objects})
add_library(holdfast::holdfast ALIAS holdfast_client)
set_target_properties(holdfast_client PROPERTIES OUTPUT_NAME holdfast EXPORT_NAME holdfast)
target_include_directories(holdfast_client
  PUBLIC $<BUILD_INTERFACE:${CMAKE_CURRENT_SOURCE_DIR}/include>
         $<INSTALL_INTERFACE:${CMAKE_INSTALL_INCLUDEDIR}>
  PRIVATE ${PROJECT_SOURCE_DIR})
target_include_directories(holdfast_client SYSTEM PRIVATE
  $<TARGET_PROPERTY:holdfast_messages,INTERFACE_INCLUDE_DIRECTORIES>)
# The public headers ask for less than the sources, so that a service chooses its own standard.
target_compile_features(holdfast_client PUBLIC cxx_std_20)
target_compile_options(holdfast_client PRIVATE
  $<TARGET_PROPERTY:holdfast_warnings,INTERFACE_COMPILE_OPTIONS>)
target_link_libraries(holdfast_client
  PUBLIC absl::any_invocable absl::status absl::statusor absl::strings absl::time
  PRIVATE absl::flat_hash_map absl::synchronization gRPC::grpc++ protobuf::libprotobuf
          OpenSSL::Crypto spdlog::spdlog ${holdfast_plain_libraries}
          $<BUILD_INTERFACE:holdfast_deps::xxhash_headers>
          $<BUILD_INTERFACE:nlohmann_json::nlohmann_json>)
add_dependencies(holdfast_client holdfast_api_files)
option(HOLDFAST_ALLOW_UNTESTED_GRPC "Use private parts of a gRPC on which that was not tested" OFF)
if(HOLDFAST_ALLOW_UNTESTED_GRPC)
  target_compile_definitions(holdfast_client PRIVATE HOLDFAST_ALLOW_UNTESTED_GRPC)
endif()

# libholdfast.so: the C interface (holdfast/holdfast.h) and nothing else. The C++ interface is in the
# static library alone: its binary form hangs on the compiler, the standard library and Abseil's
# release, and no soname could promise that.
#
# Not the version: compiled programs and the Python module ask for this name, and go on with every later
# release. It changes only when the binary C interface breaks: a function that is gone or takes
# something else, a struct or an enum that is not what it was.
set(holdfast_soversion 0.5)

# The objects of the static library: nothing is compiled twice.
add_library(holdfast_c SHARED
  $<TARGET_OBJECTS:holdfast_client> ${holdfast_inner_objects})
add_library(holdfast::c ALIAS holdfast_c)
set_target_properties(holdfast_c PROPERTIES
  OUTPUT_NAME holdfast EXPORT_NAME c
  VERSION ${PROJECT_VERSION} SOVERSION ${holdfast_soversion}
  LINKER_LANGUAGE CXX
  LINK_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/holdfast.map)
target_include_directories(holdfast_c
  INTERFACE $<BUILD_INTERFACE:${CMAKE_CURRENT_SOURCE_DIR}/include>
            $<INSTALL_INTERFACE:${CMAKE_INSTALL_INCLUDEDIR}>)
# nodelete: the library's threads outlive a dlclose.
target_link_options(holdfast_c PRIVATE
  -Wl,--version-script=${CMAKE_CURRENT_SOURCE_DIR}/holdfast.map -Wl,-z,defs -Wl,-z,nodelete)
# A process that loads it may already have a libstdc++ that is older than the compiler's.
include(CheckLinkerFlag)
check_linker_flag(CXX -static-libstdc++ HOLDFAST_HAS_STATIC_LIBSTDCXX)
if(HOLDFAST_HAS_STATIC_LIBSTDCXX AND PROJECT_IS_TOP_LEVEL AND NOT HOLDFAST_SANITIZE)
  target_link_options(holdfast_c PRIVATE -static-libstdc++)
endif()
# Who links it needs none of these at hand.
target_link_libraries(holdfast_c PRIVATE
  $<BUILD_INTERFACE:absl::any_invocable> $<BUILD_INTERFACE:absl::status>
  $<BUILD_INTERFACE:absl::statusor> $<BUILD_INTERFACE:absl::strings> $<BUILD_INTERFACE:absl::time>
  $<BUILD_INTERFACE:absl::flat_hash_map> $<BUILD_INTERFACE:absl::btree>
  $<BUILD_INTERFACE:absl::synchronization> $<BUILD_INTERFACE:gRPC::grpc++>
  $<BUILD_INTERFACE:protobuf::libprotobuf> $<BUILD_INTERFACE:spdlog::spdlog>
  $<BUILD_INTERFACE:OpenSSL::Crypto> ${holdfast_plain_libraries})
add_dependencies(holdfast_c holdfast_api_files)

install(TARGETS holdfast_c EXPORT holdfast_c_targets
        LIBRARY DESTINATION ${CMAKE_INSTALL_LIBDIR} COMPONENT holdfast_client)
install(EXPORT holdfast_c_targets NAMESPACE holdfast:: FILE holdfastCTargets.cmake
        DESTINATION ${CMAKE_INSTALL_LIBDIR}/cmake/holdfast COMPONENT holdfast_client)

add_subdirectory(testing)
if(PROJECT_IS_TOP_LEVEL)
  add_subdirectory(python)

  add_executable(holdfast_example_config_service examples/config_service.cc)
  target_link_libraries(holdfast_example_config_service PRIVATE holdfast::holdfast holdfast_warnings)
  add_executable(holdfast_example_edge_service examples/edge_service.cc)
  target_link_libraries(holdfast_example_edge_service PRIVATE holdfast::holdfast holdfast_warnings)
  add_executable(holdfast_example_login_service examples/login_service.cc)
  target_link_libraries(holdfast_example_login_service PRIVATE holdfast::holdfast holdfast_warnings)
  # In C99, and on the shared library: what another language does.
  add_executable(holdfast_example_c examples/config_service.c)
  set_target_properties(holdfast_example_c PROPERTIES C_STANDARD 99 C_STANDARD_REQUIRED ON
                        C_EXTENSIONS OFF)
  target_compile_options(holdfast_example_c PRIVATE -Wall -Wextra ${holdfast_werror} -pedantic)
  target_link_libraries(holdfast_example_c PRIVATE holdfast::c)

  # pkg-config: holdfast (the C interface) and holdfast++ (the C++ one, static).
  set(holdfast_pc_requires grpc++ protobuf spdlog ${holdfast_pc_isal} absl_any_invocable
      absl_statusor absl_time absl_synchronization absl_flat_hash_map absl_btree libcrypto libcrypt)
  # For --static the C one has the libraries themselves: pkg-config looks for the packages of
  # Requires.private whenever it is asked for --cflags, and a C program needs none of them.
  execute_process(COMMAND ${PKG_CONFIG_EXECUTABLE} --static --libs ${holdfast_pc_requires}
                  OUTPUT_VARIABLE holdfast_pc_static OUTPUT_STRIP_TRAILING_WHITESPACE
                  COMMAND_ERROR_IS_FATAL ANY)
  list(JOIN holdfast_pc_requires " " holdfast_pc_requires)
  file(RELATIVE_PATH holdfast_pc_to_prefix /p/${CMAKE_INSTALL_LIBDIR}/pkgconfig /p)
  foreach(pc holdfast holdfast++)
    configure_file(pkgconfig/${pc}.pc.in ${CMAKE_CURRENT_BINARY_DIR}/${pc}.pc @ONLY)
    install(FILES ${CMAKE_CURRENT_BINARY_DIR}/${pc}.pc
            DESTINATION ${CMAKE_INSTALL_LIBDIR}/pkgconfig COMPONENT holdfast_client)
  endforeach()
endif()

# cmake --install build --component holdfast_client --prefix DIR
# Inside of another project nothing of this is installed, but what that one exports can name it.
install(TARGETS holdfast_client EXPORT holdfast_targets COMPONENT holdfast_client
        ARCHIVE DESTINATION ${CMAKE_INSTALL_LIBDIR} COMPONENT holdfast_client)
install(DIRECTORY include/holdfast DESTINATION ${CMAKE_INSTALL_INCLUDEDIR}
        COMPONENT holdfast_client)
install(EXPORT holdfast_targets NAMESPACE holdfast:: FILE holdfastTargets.cmake
        DESTINATION ${CMAKE_INSTALL_LIBDIR}/cmake/holdfast COMPONENT holdfast_client)
configure_package_config_file(cmake/holdfastConfig.cmake.in
  ${CMAKE_CURRENT_BINARY_DIR}/holdfastConfig.cmake
  INSTALL_DESTINATION ${CMAKE_INSTALL_LIBDIR}/cmake/holdfast)
# A later version serves whoever asks for an earlier one.
write_basic_package_version_file(${CMAKE_CURRENT_BINARY_DIR}/holdfastConfigVersion.cmake
  VERSION ${PROJECT_VERSION} COMPATIBILITY AnyNewerVersion)
install(FILES ${CMAKE_CURRENT_BINARY_DIR}/holdfastConfig.cmake
              ${CMAKE_CURRENT_BINARY_DIR}/holdfastConfigVersion.cmake
        DESTINATION ${CMAKE_INSTALL_LIBDIR}/cmake/holdfast COMPONENT holdfast_client)
