import java.util.TreeMap;
import java.util.stream.IntStream;

/** Churn ROUNDS: fills and drops maps in several threads, and prints a line for each round. */
public class Churn {
    static int fill(int seed) {
        var random = new java.util.Random(seed);
        var map = new TreeMap<String, Integer>();
        for (int i = 0; i < 100_000; i++) map.merge(Integer.toString(random.nextInt(50_000)), i, Integer::sum);
        return map.hashCode();
    }

    public static void main(String[] args) {
        for (int round = 0; round < Integer.parseInt(args[0]); round++)
            System.out.println(round + " " + IntStream.range(4 * round, 4 * round + 4).parallel().map(Churn::fill).sum());
    }
}
