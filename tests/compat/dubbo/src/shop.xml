<?xml version="1.0" encoding="UTF-8"?>
<beans xmlns="http://www.springframework.org/schema/beans" xmlns:dubbo="http://dubbo.apache.org/schema/dubbo"
       xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"
       xsi:schemaLocation="http://www.springframework.org/schema/beans http://www.springframework.org/schema/beans/spring-beans.xsd
                           http://dubbo.apache.org/schema/dubbo http://dubbo.apache.org/schema/dubbo/dubbo.xsd">
  <bean class="org.springframework.context.support.PropertySourcesPlaceholderConfigurer"/>
  <dubbo:application name="${dubbo.application.name}"/>
  <dubbo:registry address="zookeeper://zookeeper.example:2181" timeout="60000"/>
  <dubbo:protocol name="dubbo" port="20880"/>
  <bean id="provider" class="com.acme.Provider"/>
  <dubbo:service interface="com.acme.api.Orders" ref="provider" group="${shop.group}" token="true" callbacks="100">
    <dubbo:method name="listen"><dubbo:argument index="0" callback="true"/></dubbo:method>
  </dubbo:service>
  <dubbo:service interface="com.acme.api.Wide" ref="provider" group="${shop.group}" tag="gray"/>
</beans>
