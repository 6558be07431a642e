# bootstrap.R ROUNDS: fits a model to samples. It opens its result file again for each round.
set.seed(1)
d <- data.frame(x = rnorm(50000), z = runif(50000))
d$y <- 2 * d$x - d$z + rnorm(50000)
for (round in seq_len(as.integer(commandArgs(TRUE)))) {
	fit <- lm(y ~ x + z, d[sample(nrow(d), replace = TRUE), ])
	cat(round, format(coef(fit), digits = 15), "\n", file = "result", append = TRUE)
}
