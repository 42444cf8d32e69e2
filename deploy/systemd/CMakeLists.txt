# Installs holdfastd as a systemd service:
#   cmake --install build --component holdfast_server --prefix DIR
include(GNUInstallDirs)
install(TARGETS holdfastd RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR} COMPONENT holdfast_server)
install(FILES holdfast.sysusers RENAME holdfast.conf
        DESTINATION lib/sysusers.d COMPONENT holdfast_server)
install(SCRIPT install_unit.cmake
        CODE "holdfast_install_unit(holdfastd.service holdfastd.toml)" COMPONENT holdfast_server)

# Does the same for the agent, with --component holdfast_agent. agent/ installs its binary.
install(FILES holdfast-agent.sysusers RENAME holdfast-agent.conf
        DESTINATION lib/sysusers.d COMPONENT holdfast_agent)
install(SCRIPT install_unit.cmake
        CODE "holdfast_install_unit(holdfast-agent.service agent.json)"
        CODE "holdfast_install_unit(holdfast-agent@.service agent.json)"
        CODE "holdfast_install_unit(holdfast-site-agent.service agent.json)"
        CODE "holdfast_install_unit(holdfast-agent.socket agent.json)" COMPONENT holdfast_agent)

install(FILES holdfast-backup@.service holdfast-backup@.timer
        DESTINATION lib/systemd/system COMPONENT holdfastctl)
