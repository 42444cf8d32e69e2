# The door before every service, logins, the services for users and roles, and the audit log.
add_library(holdfast_server_auth STATIC
  audit_file.cc audit_log.cc auth.cc auth_desk.cc auth_host.cc auth_service.cc call_audit.cc
  deny_file.cc door.cc identities.cc logins.cc operator_files.cc root_recovery.cc rpc_rights.cc
  tokens.cc upkeep.cc)
target_link_libraries(holdfast_server_auth
  PUBLIC holdfast_server_request holdfast_server_metrics holdfast_server_secrets
  PRIVATE holdfast_server_config OpenSSL::Crypto nlohmann_json::nlohmann_json)

# What logins compute, without the rest of a member.
add_library(holdfast_server_secrets STATIC jwt_tokens.cc password_pool.cc)
target_link_libraries(holdfast_server_secrets
  PUBLIC holdfast_crypto absl::any_invocable
  PRIVATE holdfast_server_rpc OpenSSL::Crypto nlohmann_json::nlohmann_json)
