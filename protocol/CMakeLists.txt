# The rules that members, the agent and clients must apply in the same way.
add_library(holdfast_protocol STATIC
  account_changes.cc backup_rules.cc key_attributes.cc labels.cc large_values.cc record_digest.cc
  store_id.cc)
target_link_libraries(holdfast_protocol PUBLIC holdfast_base
  PRIVATE holdfast_deps::xxhash_headers nlohmann_json::nlohmann_json)

# This is a separate library because it needs libcrypt.
add_library(holdfast_recovery_request STATIC recovery_request.cc)
target_link_libraries(holdfast_recovery_request PUBLIC holdfast_crypto)

# Only members and site agents need this, so it stays out of the client library.
add_library(holdfast_deny_file STATIC deny_file.cc operator_file.cc)
target_link_libraries(holdfast_deny_file PUBLIC holdfast_base)

# A prefix as files, for holdfastctl and the agent.
add_library(holdfast_key_files STATIC file_check.cc key_files.cc)
target_link_libraries(holdfast_key_files PUBLIC holdfast_host)
