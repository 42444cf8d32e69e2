# What makes holdfastd a service: cmake --install build --component holdfast_server --prefix DIR
include(GNUInstallDirs)
install(TARGETS holdfastd RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR} COMPONENT holdfast_server)
install(FILES holdfast.sysusers RENAME holdfast.conf
        DESTINATION lib/sysusers.d COMPONENT holdfast_server)
install(SCRIPT install_unit.cmake
        CODE "holdfast_install_unit(holdfastd.service holdfastd.toml)" COMPONENT holdfast_server)

# The same for the agent, whose program agent/ installs: --component holdfast_agent
install(FILES holdfast-agent.sysusers RENAME holdfast-agent.conf
        DESTINATION lib/sysusers.d COMPONENT holdfast_agent)
install(SCRIPT install_unit.cmake
        CODE "holdfast_install_unit(holdfast-agent.service agent.json)"
        CODE "holdfast_install_unit(holdfast-agent.socket agent.json)" COMPONENT holdfast_agent)
