# what: LAMMPS: molecular dynamics, alone and with two ranks of Open MPI
# needs: lmp mpirun
# packages: lammps
# seconds: 600
cat > in.melt << 'END'
units lj
atom_style atomic
lattice fcc 0.8442
region box block 0 8 0 8 0 8
create_box 1 box
create_atoms 1 box
mass 1 1.0
velocity all create 3.0 87287
pair_style lj/cut 2.5
pair_coeff 1 1 1.0 1.0 2.5
fix 1 all nve
thermo 100
run 1500
END
# Without times, and values that depend on them.
mosixctl run --on home -- lmp -in in.melt | grep -E '^ +[0-9]+ +[-0-9.]+ +'
mpirun --oversubscribe -np 2 lmp -in in.melt | grep -E '^ +[0-9]+ +[-0-9.]+ +'
