# needs: julia
UV_USE_IO_URING=0 exec julia -e 'while true; sum(sort(rand(10^5))); end'
