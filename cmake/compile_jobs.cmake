# Runs one compiler for each core, or fewer if the memory would not hold that many large units.
set(holdfast_unit_mib 2560)

execute_process(COMMAND nproc OUTPUT_VARIABLE holdfast_cores OUTPUT_STRIP_TRAILING_WHITESPACE
                COMMAND_ERROR_IS_FATAL ANY)
cmake_host_system_information(RESULT holdfast_memory_mib QUERY TOTAL_PHYSICAL_MEMORY)
# Applies a container's memory limit, from cgroups v2 or v1.
foreach(limit /sys/fs/cgroup/memory.max /sys/fs/cgroup/memory/memory.limit_in_bytes)
  if(EXISTS ${limit})
    file(STRINGS ${limit} bytes REGEX "^[0-9]+$")
    if(bytes)
      math(EXPR mib "${bytes} >> 20")
      if(mib LESS holdfast_memory_mib)
        set(holdfast_memory_mib ${mib})
      endif()
    endif()
  endif()
endforeach()

math(EXPR holdfast_jobs "${holdfast_memory_mib} / ${holdfast_unit_mib}")
if(holdfast_jobs GREATER holdfast_cores)
  set(holdfast_jobs ${holdfast_cores})
elseif(holdfast_jobs EQUAL 0)
  set(holdfast_jobs 1)
endif()
set_property(GLOBAL APPEND PROPERTY JOB_POOLS holdfast_compilers=${holdfast_jobs})
set(CMAKE_JOB_POOL_COMPILE holdfast_compilers)
