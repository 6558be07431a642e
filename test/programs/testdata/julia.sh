# needs: julia
exec julia -e 'while true; sum(sort(rand(10^5))); end'
