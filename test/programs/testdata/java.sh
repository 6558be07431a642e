# needs: java
echo 'class W { public static void main(String[] a) { for (;;) java.math.BigInteger.probablePrime(1024, new java.util.Random(1)); } }' >W.java
exec java W.java
