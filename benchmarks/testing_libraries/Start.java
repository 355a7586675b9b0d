import barnabas.junit.TestBroker;

public class Start {
  public static void main(String[] arguments) throws Exception {
    while (System.in.read() >= 0) {
      long began = System.nanoTime();
      TestBroker kafka = TestBroker.builder().start();
      double ms = (System.nanoTime() - began) / 1e6;
      kafka.close();
      System.out.println(ms);
    }
  }
}
