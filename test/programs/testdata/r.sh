# needs: Rscript
exec Rscript -e 'repeat sum(sort(runif(1e5)))'
