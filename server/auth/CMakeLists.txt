# The door before every service, logins, and the services for users and roles.
add_library(holdfast_server_auth STATIC
  auth.cc auth_desk.cc auth_service.cc deny_file.cc door.cc identities.cc logins.cc rpc_rights.cc
  tokens.cc)
target_link_libraries(holdfast_server_auth
  PUBLIC holdfast_server_request holdfast_server_metrics holdfast_server_secrets
  PRIVATE OpenSSL::Crypto)

# What logins compute, without the rest of a member.
add_library(holdfast_server_secrets STATIC jwt_tokens.cc password_pool.cc)
target_link_libraries(holdfast_server_secrets
  PUBLIC holdfast_crypto absl::any_invocable
  PRIVATE holdfast_server_rpc OpenSSL::Crypto nlohmann_json::nlohmann_json)
